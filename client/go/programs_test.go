package callsign_test

import (
	"bufio"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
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
