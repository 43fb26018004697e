package callsign_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"net/http"
	"testing"
	"time"

	"callsign.example/callsign"
	"callsign.example/callsign/callsigntest"
)

type größeError struct{ error }

func lastEnd(t *testing.T, box *callsigntest.Sandbox) string {
	t.Helper()
	resp := ok(http.Get(box.Endpoints[0] + "/api/history?name=leader"))(t)
	defer resp.Body.Close()
	var body struct {
		Holders []struct{ Cause, Outcome, Reason string }
	}
	result(nil, json.NewDecoder(resp.Body).Decode(&body))(t, "ok")
	return fmt.Sprint(body.Holders[len(body.Holders)-1])
}

func TestLeadReportsItsOutcome(t *testing.T) {
	t.Parallel()
	box := callsigntest.Start(t, callsigntest.Replicas(1))
	c := box.Client()
	secret := errors.New("secret\r\n")
	for _, test := range []struct {
		cancels, panics bool
		err             error
		want            string
	}{
		{err: secret, want: "failed *errors.errorString"},
		{want: "succeeded "},
		{err: fmt.Errorf("a: %w", &fs.PathError{Err: secret}), want: "failed *fs.PathError"},
		{err: context.DeadlineExceeded, want: "failed context.deadlineExceededError"},
		{cancels: true, want: "stopped "},
		{cancels: true, err: größeError{secret}, want: "failed callsign_test.gr??eError"},
		{cancels: true, err: fmt.Errorf("a: %w", context.Canceled), want: "stopped "},
		{panics: true, want: "failed panic"},
		{err: &callsign.RefusedError{Code: "lock_not_held"}, want: "stopped "},
	} {
		func() {
			ctx, cancel := context.WithCancel(testContext(t))
			defer cancel()
			defer func() {
				if value := recover(); test.panics != (value == secret) {
					t.Error("the panic is", value)
				}
			}()
			_ = c.Lead(ctx, "leader", callsign.LeadOptions{TTL: 10 * time.Minute}, func(context.Context, uint64) error {
				if test.cancels {
					cancel()
				}
				if test.panics {
					panic(secret)
				}
				return test.err
			})
		}()
		if got := lastEnd(t, box); got != "{released "+test.want+"}" {
			t.Errorf("got %s, want %s", got, test.want)
		}
	}
}
