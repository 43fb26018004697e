package callsign_test

import (
	"testing"

	"callsign.example/callsign"
)

func TestAJobFollowsItsLock(t *testing.T) {
	expect := func(endpoint, tokenFile string) {
		t.Helper()
		cfg := ok(callsign.ConfigFromEnv())(t)
		if cfg.Endpoints[0] != endpoint || cfg.TokenFile != tokenFile {
			t.Fatalf("got %+v, want %s with %q", cfg, endpoint, tokenFile)
		}
	}
	t.Setenv("CALLSIGN_ENDPOINTS", "outer:1")
	t.Setenv("CALLSIGN_OUTER_ENDPOINTS", "outer:1")
	t.Setenv("CALLSIGN_LOCK_ENDPOINTS", "lock:1")
	t.Setenv("CALLSIGN_LOCK_TOKEN_FILE", "lock.token")
	t.Setenv("CALLSIGN_TOKEN_FILE", "own.token")
	expect("lock:1", "own.token")
	t.Setenv("CALLSIGN_TOKEN_FILE", "")
	expect("lock:1", "lock.token")
	t.Setenv("CALLSIGN_ENDPOINTS", "own:1")
	expect("own:1", "")
}
