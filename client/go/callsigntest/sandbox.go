// Package callsigntest starts a cluster of real replicas for a test, and injects faults into it.
//
// It runs "callsign sandbox". The command is $CALLSIGN_BIN, or else callsign on PATH.
package callsigntest

import (
	"bytes"
	"context"
	"encoding/json"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"testing"
	"time"

	"callsign.example/callsign"
)

// commandLimit ends a command of the sandbox that hangs. Expire may wait for a lease of 10 min.
const commandLimit = 12 * time.Minute

// Replica is the id of a replica, counted from 1, or [Leader] or [Follower].
type Replica int

// These values select a replica by its role at the time of the fault.
const (
	Leader   Replica = -1
	Follower Replica = -2
)

// String returns the replica as the command expects it.
func (r Replica) String() string {
	switch r {
	case Leader:
		return "leader"
	case Follower:
		return "follower"
	}
	return strconv.Itoa(int(r))
}

// Option changes the cluster that [Start] starts.
type Option struct{ sandbox, daemon []string }

// Replicas sets the number of replicas. The default is 3.
func Replicas(n int) Option { return Option{sandbox: []string{"--replicas", strconv.Itoa(n)}} }

// Secure enables TLS and tokens.
func Secure() Option { return Option{sandbox: []string{"--secure"}} }

// Daemon selects the callsignd to run, for example that of the last release.
func Daemon(path string) Option { return Option{sandbox: []string{"--daemon", path}} }

// DaemonOptions passes options to each callsignd.
func DaemonOptions(args ...string) Option { return Option{daemon: args} }

// Sandbox is a running cluster. Each fault has taken effect when its method returns. Methods that
// take a [Replica] return its id. A method that fails calls Fatal, so call them from the goroutine
// of the test.
type Sandbox struct {
	Dir       string   `json:"dir"`        // for the option --dir of "callsign sandbox"
	Endpoints []string `json:"endpoints"`  // endpoint i-1 belongs to replica i
	CAFile    string   `json:"ca"`         // empty without Secure
	TokenFile string   `json:"token_file"` // empty without Secure

	t testing.TB
}

// Command returns the callsign command that the sandbox uses.
func Command() string {
	if bin := os.Getenv("CALLSIGN_BIN"); bin != "" {
		return bin
	}
	return "callsign"
}

// Start starts a cluster on free loopback ports and waits until it is ready. The cluster and its
// data are removed when the test ends, even if the test process is killed.
func Start(t testing.TB, opts ...Option) *Sandbox {
	t.Helper()
	args := []string{"sandbox", "start", "--json", "--until-eof"}
	var daemon []string
	for _, o := range opts {
		args, daemon = append(args, o.sandbox...), append(daemon, o.daemon...)
	}
	if len(daemon) > 0 {
		args = append(append(args, "--"), daemon...)
	}
	var stderr bytes.Buffer
	cmd := exec.Command(Command(), args...)
	cmd.Stderr = &stderr
	stdin, err := cmd.StdinPipe()
	if err != nil {
		t.Fatalf("callsigntest: %v", err)
	}
	stdout, err := cmd.StdoutPipe()
	if err == nil {
		err = cmd.Start()
	}
	if err != nil {
		t.Fatalf("callsigntest: %v; install callsign or set CALLSIGN_BIN", err)
	}
	watchdog := time.AfterFunc(commandLimit, func() { _ = cmd.Process.Kill() })
	t.Cleanup(func() {
		watchdog.Reset(commandLimit)
		defer watchdog.Stop()
		stdin.Close()
		if err := cmd.Wait(); err != nil {
			t.Errorf("callsigntest: the sandbox failed: %v\n%s", err, &stderr)
		}
	})
	s := &Sandbox{t: t}
	if err := json.NewDecoder(stdout).Decode(s); err != nil {
		t.Fatalf("callsigntest: the sandbox did not start: %v", err)
	}
	watchdog.Stop()
	return s
}

// Config returns the configuration for the given replicas, in this order, or for all of them. A client
// for given replicas learns no others.
func (s *Sandbox) Config(replicas ...Replica) callsign.Config {
	s.t.Helper()
	cfg := callsign.Config{CAFile: s.CAFile, TokenFile: s.TokenFile, FixedEndpoints: len(replicas) > 0}
	if len(replicas) == 0 {
		cfg.Endpoints = append(cfg.Endpoints, s.Endpoints...)
	}
	for _, r := range replicas {
		if r == Leader {
			r = s.Leader()
		} else if r == Follower && len(s.Endpoints) > 1 {
			r = s.Leader()%Replica(len(s.Endpoints)) + 1
		}
		if r < 1 || int(r) > len(s.Endpoints) {
			s.t.Fatalf("callsigntest: there is no replica %s", r)
		}
		cfg.Endpoints = append(cfg.Endpoints, s.Endpoints[r-1])
	}
	return cfg
}

// Client returns a client with [Sandbox.Config]. It is closed when the test ends.
func (s *Sandbox) Client(replicas ...Replica) *callsign.Client {
	s.t.Helper()
	c, err := callsign.New(s.Config(replicas...))
	if err != nil {
		s.t.Fatalf("callsigntest: %v", err)
	}
	s.t.Cleanup(c.Close)
	return c
}

// Environ returns the environment of this process, changed so that a child uses the sandbox.
func (s *Sandbox) Environ() []string {
	return append(os.Environ(), "CALLSIGN_PROFILE=", "CALLSIGN_CERT=", "CALLSIGN_KEY=",
		"CALLSIGN_ENDPOINTS="+strings.Join(s.Endpoints, ","), "CALLSIGN_SANDBOX="+s.Dir,
		"CALLSIGN_CA="+s.CAFile, "CALLSIGN_TOKEN_FILE="+s.TokenFile)
}

// Leader returns the id of the leading replica.
func (s *Sandbox) Leader() Replica { s.t.Helper(); return s.replica("leader") }

// Kill kills a replica.
func (s *Sandbox) Kill(r Replica) Replica { s.t.Helper(); return s.replica("kill", r.String()) }

// Pause suspends a replica. Its connections stay open and silent.
func (s *Sandbox) Pause(r Replica) Replica { s.t.Helper(); return s.replica("pause", r.String()) }

// Resume continues a paused replica.
func (s *Sandbox) Resume(r Replica) Replica { s.t.Helper(); return s.replica("resume", r.String()) }

// Restart starts a replica again with its data.
func (s *Sandbox) Restart(r Replica) Replica { s.t.Helper(); return s.replica("restart", r.String()) }

// Wipe deletes the data of a replica.
func (s *Sandbox) Wipe(r Replica) Replica { s.t.Helper(); return s.replica("wipe", r.String()) }

// Isolate cuts a replica off from the others. Clients still reach it.
func (s *Sandbox) Isolate(r Replica) Replica { s.t.Helper(); return s.replica("isolate", r.String()) }

// Cut cuts the link between two replicas.
func (s *Sandbox) Cut(a, b Replica) { s.t.Helper(); s.run("cut", a.String(), b.String()) }

// CutOneWay cuts one direction of the link between two replicas.
func (s *Sandbox) CutOneWay(from, to Replica) {
	s.t.Helper()
	s.run("cut", from.String(), to.String(), "--one-way")
}

// Latency delays all links of a replica, including those to clients.
func (s *Sandbox) Latency(r Replica, d time.Duration) Replica {
	s.t.Helper()
	return s.replica("latency", r.String(), strconv.FormatInt(d.Milliseconds(), 10))
}

// LoseResponse lets the next write take effect, but closes its connection before the response. It
// does not affect heartbeats, and does not work with [Secure].
func (s *Sandbox) LoseResponse() { s.t.Helper(); s.run("lose-response") }

// LoseResponseAt is LoseResponse for the next write that goes to one replica.
func (s *Sandbox) LoseResponseAt(r Replica) Replica {
	s.t.Helper()
	return s.replica("lose-response", r.String())
}

// Expire lets the lease of a node expire. This takes up to the TTL of the lease.
func (s *Sandbox) Expire(nodeID uint64) {
	s.t.Helper()
	s.run("expire", strconv.FormatUint(nodeID, 10))
}

// LoseQuorum leaves the cluster without a majority.
func (s *Sandbox) LoseQuorum() { s.t.Helper(); s.run("lose-quorum") }

// Heal undoes all faults and waits until every replica is ready.
func (s *Sandbox) Heal() { s.t.Helper(); s.run("heal") }

func (s *Sandbox) replica(args ...string) Replica {
	s.t.Helper()
	out := s.run(args...)
	id, err := strconv.Atoi(strings.TrimSpace(out))
	if err != nil {
		s.t.Fatalf("callsigntest: %s printed %q instead of an id", args[0], out)
	}
	return Replica(id)
}

func (s *Sandbox) run(args ...string) string {
	s.t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), commandLimit)
	defer cancel()
	var stderr bytes.Buffer
	cmd := exec.CommandContext(ctx, Command(), append(append([]string{"sandbox"}, args...), "--dir", s.Dir)...)
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		s.t.Fatalf("callsigntest: %s: %v\n%s", strings.Join(args, " "), err, &stderr)
	}
	return string(out)
}
