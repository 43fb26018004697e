package main

import (
	"bufio"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"
)

const (
	restartPause = 250 * time.Millisecond // before a daemon that ended by itself is started again
	termMax      = 10 * time.Second       // a daemon has to end within this time after SIGTERM
	lifeMark     = "--- chaos: life "
	tmpfsMiB     = 160 // size of a file system that can be filled
	diskLowMiB   = 32  // --disk-low-mib: with less free space, a replica should not lead
)

// replica is one daemon with all its processes, one after the other: its lives. A
// goroutine, supervise(), starts it again while `wanted` is set. Faults end it with
// end(), so that await() can tell this from a crash.
type replica struct {
	run     *run
	id      int
	folder  string // working directory of the daemon, with its data and core files
	mounted bool   // folder is a separate tmpfs, which can be filled
	clock   string // file with the error of its clock, for libfaketime; "": it has the real clock

	mu           sync.Mutex
	program      string // the daemon of this version, or of the last release
	wanted       bool
	life         int
	cmd          *exec.Cmd
	ended        chan struct{} // closed when the process of this life has ended
	ordered      bool          // end() ended this life
	mayFailUntil int           // lives up to this one may stop with an error: their disk failed
	broke        map[int]bool  // the lives that did
	busy         bool          // a fault has reserved this replica
	stopped      chan struct{} // closed when supervise() has returned
}

func (r *replica) dataDir() string { return filepath.Join(r.folder, "data") }
func (r *replica) logPath() string { return r.folder + ".log" }

func (r *replica) currentLife() int {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.life
}

// pid returns 0 while the daemon does not run.
func (r *replica) pid() int {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.cmd == nil {
		return 0
	}
	return r.cmd.Process.Pid
}

func (r *replica) argv() []string {
	l := r.run.lab
	argv := l.enter(r.id)
	if r.clock != "" {
		argv = append(argv, "env", "LD_PRELOAD="+faketimeLibrary(), "FAKETIME_TIMESTAMP_FILE="+r.clock,
			"FAKETIME_CACHE_DURATION=1", "FAKETIME_DONT_FAKE_MONOTONIC=1", "NO_FAKE_STAT=1")
	}
	var members []string
	for i := 1; i <= r.run.o.replicas; i++ {
		members = append(members, fmt.Sprintf("%d=%s", i, l.peerAddress(i)))
	}
	argv = append(argv, r.program, "--id", strconv.Itoa(r.id), "--data-dir", r.dataDir(),
		"--peer", l.peerAddress(r.id), "--http", l.httpAddress(r.id),
		"--initial-cluster", strings.Join(members, ","),
		"--request-timeout-ms", strconv.Itoa(serverTimeoutMs),
		"--disk-low-mib", strconv.Itoa(diskLowMiB),
		"--snapshot-threshold", strconv.Itoa(r.run.snapshotThreshold),
		"--snapshot-trailing", strconv.Itoa(r.run.snapshotTrailing))
	if l.netns {
		// Only this program can reach addresses in these namespaces.
		argv = append(argv, "--insecure")
	}
	return argv
}

func (r *replica) prepare() error {
	if err := os.MkdirAll(r.folder, 0o755); err != nil {
		return err
	}
	if r.mounted {
		options := fmt.Sprintf("size=%dm", tmpfsMiB)
		if err := syscall.Mount("tmpfs", r.folder, "tmpfs", 0, options); err != nil {
			return fmt.Errorf("tmpfs for a data directory: %w", err)
		}
	}
	if r.clock != "" {
		return setClock(r.clock, 0)
	}
	return nil
}

// start starts a new process. To be called with mu held.
func (r *replica) start() error {
	log, err := os.OpenFile(r.logPath(), os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o644)
	if err != nil {
		return err
	}
	defer log.Close()
	argv := r.argv()
	cmd := exec.Command(argv[0], argv[1:]...)
	cmd.Dir, cmd.Stdout, cmd.Stderr = r.folder, log, log
	cmd.Env = append(os.Environ(), "CALLSIGN_HOLDER_HOST="+hostOfReplica(r.id))
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true, Pdeathsig: syscall.SIGKILL}
	fmt.Fprintf(log, "%s%d ---\n", lifeMark, r.life+1)
	if err := startOnOwnThread(cmd); err != nil {
		return err
	}
	r.life++
	r.cmd, r.ordered, r.ended = cmd, false, make(chan struct{})
	go r.await(cmd, r.life, r.ended)
	return nil
}

// await waits for the end of a process, and reports it unless it was expected.
func (r *replica) await(cmd *exec.Cmd, life int, ended chan struct{}) {
	cmd.Wait()
	status := cmd.ProcessState.Sys().(syscall.WaitStatus)
	r.mu.Lock()
	ordered, excused := r.ordered, life <= r.mayFailUntil
	r.cmd = nil
	r.mu.Unlock()
	defer close(ended)
	how := fmt.Sprintf("replica %d, life %d: %v", r.id, life, cmd.ProcessState)
	r.run.note("ended: %s", how)
	switch {
	case ordered:
	case excused && status.Exited() && status.ExitStatus() != 0:
		r.run.tally("stopped by its disk")
		r.mu.Lock()
		r.broke[life] = true
		r.mu.Unlock()
	default:
		r.run.find("death", "the daemon ended by itself: %s; see %s", how, r.logPath())
	}
}

// supervise starts the daemon whenever it should run and does not.
func (r *replica) supervise(done <-chan struct{}) {
	defer close(r.stopped)
	tick := time.NewTicker(10 * time.Millisecond)
	defer tick.Stop()
	var notBefore time.Time
	ran := false
	for {
		select {
		case <-done:
			return
		case <-tick.C:
		}
		r.mu.Lock()
		switch {
		case r.cmd != nil:
			ran = true
		case ran && !r.ordered:
			ran, notBefore = false, time.Now().Add(restartPause)
		case r.wanted && time.Now().After(notBefore):
			if err := r.start(); err != nil {
				r.run.find("harness", "starting replica %d: %v", r.id, err)
				notBefore = time.Now().Add(time.Second)
			}
		}
		r.mu.Unlock()
	}
}

// end ends the daemon with a signal. It is not started again until want() is
// called. Returns a channel that is closed when the process has ended.
func (r *replica) end(signal syscall.Signal) <-chan struct{} {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.wanted = false
	if r.cmd == nil {
		gone := make(chan struct{})
		close(gone)
		return gone
	}
	r.ordered = true
	r.cmd.Process.Signal(signal)
	return r.ended
}

func (r *replica) want() {
	r.mu.Lock()
	r.wanted = true
	r.mu.Unlock()
}

var caughtSignals = regexp.MustCompile(`SigCgt:\s*([0-9a-f]+)`)

// catchesTerm reports whether a process has installed a handler for SIGTERM.
func catchesTerm(pid int) bool {
	status, _ := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
	match := caughtSignals.FindSubmatch(status)
	if match == nil {
		return false
	}
	mask, _ := strconv.ParseUint(string(match[1]), 16, 64)
	return mask&(1<<(syscall.SIGTERM-1)) != 0
}

// awaitHandler begins no further life, and waits until the present one can handle
// SIGTERM. Before that, the signal kills any program.
func (r *replica) awaitHandler() {
	r.mu.Lock()
	r.wanted = false
	r.mu.Unlock()
	deadline := time.Now().Add(termMax)
	for time.Now().Before(deadline) {
		if pid := r.pid(); pid == 0 || catchesTerm(pid) {
			return
		}
		time.Sleep(time.Millisecond)
	}
}

// terminate ends the daemon with SIGTERM, and reports if it does not exit with
// status 0 within termMax.
func (r *replica) terminate() {
	r.awaitHandler()
	r.mu.Lock()
	cmd := r.cmd
	r.mu.Unlock()
	gone := r.end(syscall.SIGTERM)
	select {
	case <-gone:
	case <-time.After(termMax):
		r.run.find("death", "replica %d did not end within %v of SIGTERM", r.id, termMax)
		<-r.end(syscall.SIGKILL)
		return
	}
	if cmd != nil && cmd.ProcessState.ExitCode() != 0 {
		r.mu.Lock()
		excused := r.life <= r.mayFailUntil
		r.mu.Unlock()
		if !excused {
			r.run.find("death", "replica %d ended with %v after SIGTERM", r.id, cmd.ProcessState)
		}
	}
}

// allowFailure allows this life and the following ones to stop with an error,
// because the disk is going to fail.
func (r *replica) allowFailure() {
	r.mu.Lock()
	r.mayFailUntil = 1 << 30
	r.mu.Unlock()
}

// forbidFailure ends that for lives that begin from now on.
func (r *replica) forbidFailure() {
	r.mu.Lock()
	r.mayFailUntil = r.life
	r.mu.Unlock()
}

func (r *replica) signal(signal syscall.Signal) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.cmd != nil {
		r.cmd.Process.Signal(signal)
	}
}

// --- Logs and core files -------------------------------------------------------

var fatalLine = regexp.MustCompile(
	`broken invariant|Sanitizer|runtime error:|[Aa]ssertion|double free|stack smashing`)
var brokenLine = regexp.MustCompile(`replica_broken|start_failed|log_unusable`)

// inspect reports core files, and log lines about errors that must not happen.
func (r *replica) inspect() {
	cores, _ := filepath.Glob(filepath.Join(r.folder, "core*"))
	for _, core := range cores {
		r.run.find("death", "replica %d wrote a core file: %s", r.id, core)
	}
	f, err := os.Open(r.logPath())
	if err != nil {
		r.run.find("harness", "%v", err)
		return
	}
	defer f.Close()
	life, broken := 0, map[int]string{}
	lines := bufio.NewScanner(f)
	lines.Buffer(nil, 1<<20)
	for number := 1; lines.Scan(); number++ {
		line := lines.Text()
		if strings.HasPrefix(line, lifeMark) {
			life++
		}
		if fatalLine.MatchString(line) {
			r.run.find("log", "%s:%d: %s", r.logPath(), number, line)
		} else if brokenLine.MatchString(line) {
			broken[life] = fmt.Sprintf("%s:%d: %s", r.logPath(), number, line)
		}
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	for life, text := range broken {
		if !r.broke[life] {
			r.run.find("log", "%s", text)
		}
	}
}

// keep copies a data directory whose file system will be unmounted.
func (r *replica) keep() {
	if r.mounted {
		kept := r.folder + ".kept"
		if err := command("cp", "-a", r.folder, kept); err != nil {
			fmt.Printf("chaos: %v\n", err)
		}
	}
}
