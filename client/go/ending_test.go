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

func TestRoleDecidesWhetherAFreeNameIsDown(t *testing.T) {
	t.Parallel()
	box, ctx := callsigntest.Start(t, callsigntest.Replicas(1)), testContext(t)
	c := box.Client()
	lead := func(role callsign.Role) error {
		opts := callsign.LeadOptions{TTL: long.TTL, Role: role}
		return c.Lead(ctx, "leader", opts, func(context.Context, uint64) error { return nil })
	}
	result(nil, lead("daemon"))(t, "refused bad_request")
	for role, want := range map[callsign.Role]string{callsign.RoleJob: "free", callsign.RoleService: "down"} {
		result(nil, lead(role))(t, "ok")
		resp := ok(http.Get(box.Endpoints[0] + "/api/singletons"))(t)
		var body struct {
			Singletons []struct{ Kind, Condition string }
		}
		result(nil, json.NewDecoder(resp.Body).Decode(&body))(t, "ok")
		resp.Body.Close()
		if got := body.Singletons[0]; got.Kind != string(role) || got.Condition != want {
			t.Errorf("a %s is listed as %v", role, got)
		}
	}
}
