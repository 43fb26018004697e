package callsign

import (
	"context"
	"testing"
	"time"
)

// After a pause of the process, the response and the end of the patience come together.
func TestSlowAddressStaysFirst(t *testing.T) {
	const wait = 100 * time.Microsecond
	books := make([]addressBook, 200)
	for i := range books {
		books[i].addresses = []string{"slow", "other"}
		settle := books[i].expect(context.Background(), "slow", wait)
		time.Sleep(wait)
		settle(nil)
	}
	for i := range books {
		if order := books[i].known(); order[0] != "slow" {
			t.Fatalf("round %d: %v", i, order)
		}
	}
}
