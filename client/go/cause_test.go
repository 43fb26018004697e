package callsign_test

import (
	"context"
	"errors"
	"testing"

	"callsign.example/callsign"
	"callsign.example/callsign/callsigntest"
)

// Work that returns the cause, as net/http does, has only stopped.
func TestLeaderReturnsContextCause(t *testing.T) {
	t.Parallel()
	c := callsigntest.Start(t, callsigntest.Replicas(1)).Client()
	var cause error
	err := c.Lead(testContext(t), "a", callsign.LeadOptions{TTL: long.TTL}, func(ctx context.Context, _ uint64) error {
		ok(c.Remove(testContext(t), "a"))(t)
		receive(t, "the loss", ctx.Done())
		cause = context.Cause(ctx)
		return cause
	})
	if err != callsign.ErrLeadershipLost || !errors.Is(cause, callsign.ErrNameRemoved) {
		t.Fatal(err, cause)
	}
}
