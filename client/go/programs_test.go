package callsign_test

import (
	"bufio"
	"fmt"
	"go/format"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"callsign.example/callsign/callsigntest"
)

func build(t *testing.T, pkg string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), filepath.Base(pkg))
	if out, err := exec.Command("go", "build", "-o", path, pkg).CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	return path
}

// startProgram returns the lines of a program's output. It is stopped when the test ends.
func startProgram(t *testing.T, cmd *exec.Cmd) <-chan string {
	t.Helper()
	out := ok(cmd.StdoutPipe())(t)
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = cmd.Process.Signal(syscall.SIGTERM)
		_ = cmd.Process.Signal(syscall.SIGCONT)
		_ = cmd.Wait()
	})
	lines := make(chan string, 1<<16)
	go func() {
		defer close(lines)
		for scanner := bufio.NewScanner(out); scanner.Scan(); {
			lines <- scanner.Text()
		}
	}()
	return lines
}

func TestExample(t *testing.T) {
	t.Parallel()
	source := string(ok(os.ReadFile("example/main.go"))(t))
	if !strings.Contains(string(ok(os.ReadFile("README.md"))(t)), source) {
		t.Error("README.md does not show example/main.go")
	}
	example, box := build(t, "./example"), callsigntest.Start(t, callsigntest.Replicas(1))
	start := func() <-chan string {
		cmd := exec.Command(example)
		cmd.Env = box.Environ()
		return startProgram(t, cmd)
	}
	lines := start()
	expect := func(format string) (node uint64) {
		t.Helper()
		_, event, _ := strings.Cut(receive(t, format, lines), ": ")
		if _, err := fmt.Sscanf(event, format, &node); err != nil && strings.TrimSpace(event) != format {
			t.Fatalf("got %q, want %q", event, format)
		}
		return node
	}
	expect("put workers/%d")
	expect("synced")
	start()
	second := expect("put workers/%d")
	revoke(t, box, second)
	if expect("remove workers/%d") != second {
		t.Fatal("the wrong worker was removed")
	}
}

// buildFromReadme builds the program whose comment begins with this word.
func buildFromReadme(t *testing.T, word string) string {
	t.Helper()
	_, rest, _ := strings.Cut(string(ok(os.ReadFile("README.md"))(t)), "```go\n// "+word)
	rest, _, _ = strings.Cut(rest, "```")
	source := "// " + word + rest
	if string(ok(format.Source([]byte(source)))(t)) != source {
		t.Error("gofmt would change the program in README.md")
	}
	path := filepath.Join(t.TempDir(), "main.go")
	result(nil, os.WriteFile(path, []byte(source), 0o600))(t, "ok")
	return build(t, path)
}

func TestCounterOfTheReadmeRepeatsNoStep(t *testing.T) {
	t.Parallel()
	counter, box := buildFromReadme(t, "Counter"), callsigntest.Start(t, callsigntest.Replicas(1))
	// Both instances append to one file, so it has their lines in the order of the steps.
	path := filepath.Join(t.TempDir(), "output")
	out := ok(os.OpenFile(path, os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o600))(t)
	defer out.Close()
	start := func() *exec.Cmd {
		cmd := exec.Command(counter)
		cmd.Env, cmd.Stdout = box.Environ(), out
		result(nil, cmd.Start())(t, "ok")
		t.Cleanup(func() { _ = cmd.Process.Kill(); _ = cmd.Wait() })
		return cmd
	}
	steps := func() []string { return strings.Fields(string(ok(os.ReadFile(path))(t))) }
	awaitSteps := func() {
		t.Helper()
		wanted := len(steps()) + 2
		eventually(t, "an instance counts", func() bool { return len(steps()) >= wanted })
	}

	start()
	awaitSteps()
	second := start()
	eventually(t, "the second instance waits", func() bool {
		return strings.Contains(command(t, box, "ps", "--json"), `"standby_count":1`)
	})
	command(t, box, "move", "counter")
	awaitSteps()
	result(nil, second.Process.Signal(syscall.SIGTERM))(t, "ok")
	result(nil, second.Wait())(t, "ok")
	awaitSteps()
	command(t, box, "pause", "counter")
	command(t, box, "resume", "counter")
	awaitSteps()

	for i, step := range steps() {
		if step != strconv.Itoa(i+1) {
			t.Fatal("a step is repeated or missing:", steps())
		}
	}
}

// A leader that was suspended beyond its lease must not work again with its old token.
func TestSuspendedLeader(t *testing.T) {
	t.Parallel()
	if runtime.GOOS != "linux" {
		t.Skip("the driver needs Linux")
	}
	driver, box := build(t, "./internal/driver"), callsigntest.Start(t, callsigntest.Replicas(1))
	start := func() (*os.Process, <-chan string) {
		cmd := exec.Command(driver, "elect", "leader", "2000")
		cmd.Env = box.Environ()
		lines := startProgram(t, cmd)
		return cmd.Process, lines
	}
	parse := func(line string) (token, ns uint64) {
		ok(fmt.Sscanf(line, "work %d %d", &token, &ns))(t)
		return token, ns
	}
	first, firstLines := start()
	receive(t, "the first leader", firstLines)
	result(nil, first.Signal(syscall.SIGSTOP))(t, "ok")
	second, secondLines := start()
	newToken, began := parse(receive(t, "the second leader", secondLines))
	result(nil, first.Signal(syscall.SIGCONT))(t, "ok")
	result(nil, second.Signal(syscall.SIGTERM))(t, "ok")
	for {
		token, ns := parse(receive(t, "the next leadership of the first driver", firstLines))
		if token > newToken {
			return
		}
		if ns >= began {
			t.Fatalf("leader %d worked after %d began", token, newToken)
		}
	}
}

func TestShardsExample(t *testing.T) {
	t.Parallel()
	example, box := build(t, "./example/shards"), callsigntest.Start(t, callsigntest.Replicas(1))
	// All instances append to one file, so it has their lines in the order of the events.
	path := filepath.Join(t.TempDir(), "output")
	out := ok(os.OpenFile(path, os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o600))(t)
	defer out.Close()
	start := func(ttl string) *exec.Cmd {
		cmd := exec.Command(example, "-ttl", ttl)
		cmd.Env, cmd.Stdout, cmd.Stderr = box.Environ(), out, os.Stderr
		result(nil, cmd.Start())(t, "ok")
		t.Cleanup(func() { _ = cmd.Process.Kill(); _ = cmd.Wait() })
		return cmd
	}
	c := box.Client()
	awaitOwners := func(count int) {
		t.Helper()
		eventually(t, fmt.Sprint(count, " instances have all shards"), func() bool {
			shards := ok(c.List(testContext(t), "shards/"))(t)
			nodes := map[uint64]bool{}
			for _, e := range shards {
				nodes[e.NodeID] = true
			}
			return len(nodes) == count && (count == 0 || len(shards) == 200)
		})
	}

	first := start("10m")
	eventually(t, "all shards have a checkpoint", func() bool {
		values, _, _ := c.ListValues(testContext(t), "shards/")
		return len(values) == 200
	})
	second := start("10m")
	awaitOwners(2)
	third := start("3s")
	awaitOwners(3)
	checkShardsHadOneOwner(t, string(ok(os.ReadFile(path))(t)))
	result(nil, third.Process.Kill())(t, "ok")
	awaitOwners(2)
	for i, cmd := range []*exec.Cmd{first, second} {
		result(nil, cmd.Process.Signal(syscall.SIGTERM))(t, "ok")
		result(nil, cmd.Wait())(t, "ok")
		awaitOwners(1 - i)
	}
}

func checkShardsHadOneOwner(t *testing.T, output string) {
	t.Helper()
	var working [200]bool
	var tokens, offsets [200]uint64
	lines := strings.Split(output, "\n")
	for _, line := range lines[:len(lines)-1] {
		var verb string
		var shard int
		var token, offset uint64
		ok(fmt.Sscan(line, &verb, &shard, &token, &offset))(t)
		if offset < offsets[shard] {
			t.Fatalf("%q is behind the checkpoint %d", line, offsets[shard])
		}
		offsets[shard] = offset
		if verb == "start" && (working[shard] || token <= tokens[shard]) {
			t.Fatalf("%q follows the token %d; its work runs: %t", line, tokens[shard], working[shard])
		}
		working[shard], tokens[shard] = verb == "start", token
	}
}
