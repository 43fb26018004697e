package main

import (
	"fmt"
	"math/rand"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"
)

func diskFaults() []*fault {
	ms := time.Millisecond
	return []*fault{
		{"slow-disk", "disk", 3, 500 * ms, 3500 * ms, withoutStrace, slowDisk},
		{"disk-error", "disk", 1, 300 * ms, 1500 * ms, withoutStrace, diskError},
		{"disk-full", "disk", 2, 500 * ms, 3500 * ms, withoutTmpfs, diskFull},
	}
}

func withoutStrace(*run) string {
	if _, err := exec.LookPath("strace"); err != nil {
		return "strace is not installed"
	}
	return ""
}

func withoutTmpfs(r *run) string {
	if !r.lab.netns {
		return "nothing can be mounted without namespaces"
	}
	return ""
}

// System calls that write to the disk, for the log and for snapshots.
const diskCalls = "io_submit,fsync,fdatasync,pwrite64,pwritev,pwritev2"

const detachMax = 2 * time.Second

// inject lets strace delay or fail the disk writes of a running daemon. `how`
// is an option of strace's inject. The returned function ends it.
func (n *nemesis) inject(r *replica, how string) (func(), error) {
	pid := r.pid()
	if pid == 0 {
		return nil, errNotNow
	}
	attached, err := os.CreateTemp(n.run.o.dir, "strace-")
	if err != nil {
		return nil, err
	}
	defer os.Remove(attached.Name())
	defer attached.Close()
	cmd := exec.Command("strace", "-f", "-o", "/dev/null", "-e", "trace="+diskCalls,
		"-e", "inject="+diskCalls+":"+how, "-p", strconv.Itoa(pid))
	cmd.Stderr = attached
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true, Pdeathsig: syscall.SIGKILL}
	if err := startOnOwnThread(cmd); err != nil {
		return nil, err
	}
	undo := func() {
		cmd.Process.Signal(syscall.SIGTERM)
		// If the daemon exits at this moment, strace can wait for one of its threads for ever.
		stuck := time.AfterFunc(detachMax, func() { cmd.Process.Kill() })
		cmd.Wait()
		stuck.Stop()
	}
	for deadline := time.Now().Add(3 * time.Second); ; {
		said, _ := os.ReadFile(attached.Name())
		if strings.Contains(string(said), "attached") {
			return undo, nil
		}
		if time.Now().After(deadline) || !wait(n.ctx, 5*time.Millisecond) {
			undo()
			return nil, fmt.Errorf("strace did not attach: %s", strings.TrimSpace(string(said)))
		}
	}
}

func slowDisk(n *nemesis, rng *rand.Rand) (string, func(), error) {
	r := n.reserve(rng, nil)
	if r == nil {
		return "", nil, errNotNow
	}
	delay := time.Duration(2+rng.Intn(150)) * time.Millisecond
	undo, err := n.inject(r, fmt.Sprintf("delay_exit=%d", delay.Microseconds()))
	if err != nil {
		n.release(r)
		return "", nil, err
	}
	return fmt.Sprintf("replica %d, each write takes %v", r.id, delay), func() {
		undo()
		n.release(r)
	}, nil
}

// diskError lets one write fail. The replica may stop then, but must not
// continue as if the data were written.
func diskError(n *nemesis, rng *rand.Rand) (string, func(), error) {
	r := n.reserve(rng, nil)
	if r == nil {
		return "", nil, errNotNow
	}
	r.allowFailure()
	when := 1 + rng.Intn(6)
	undo, err := n.inject(r, fmt.Sprintf("error=EIO:when=%d", when))
	end := func() {
		if undo != nil {
			undo()
		}
		r.forbidFailure()
		n.release(r)
	}
	if err != nil {
		end()
		return "", nil, err
	}
	return fmt.Sprintf("replica %d, EIO for write %d", r.id, when), end, nil
}

// diskFull fills the file system of a replica and keeps it full. Sometimes it
// leaves a few MiB, less than --disk-low-mib.
func diskFull(n *nemesis, rng *rand.Rand) (string, func(), error) {
	r := n.reserve(rng, func(r *replica) bool { return r.mounted })
	if r == nil {
		return "", nil, errNotNow
	}
	r.allowFailure()
	path := filepath.Join(r.folder, "balloon")
	balloon, err := os.Create(path)
	if err != nil {
		r.forbidFailure()
		n.release(r)
		return "", nil, err
	}
	left := rng.Intn(2) * rng.Intn(diskLowMiB)
	stop, stopped := make(chan struct{}), make(chan struct{})
	go func() {
		defer close(stopped)
		for {
			inflate(balloon, left)
			select {
			case <-stop:
				return
			case <-time.After(20 * time.Millisecond): // deleted log files may have freed space
			}
		}
	}()
	return fmt.Sprintf("replica %d, %d MiB left", r.id, left), func() {
		close(stop)
		<-stopped
		balloon.Close()
		if err := os.Remove(path); err != nil {
			n.run.find("harness", "%v", err)
		}
		r.forbidFailure()
		n.release(r)
	}, nil
}

// inflate writes until at most leftMiB are free, or until no byte can be
// written.
func inflate(balloon *os.File, leftMiB int) {
	block := make([]byte, 1<<20)
	for size := len(block); size > 0; {
		var fs syscall.Statfs_t
		if err := syscall.Fstatfs(int(balloon.Fd()), &fs); err != nil ||
			fs.Bavail*uint64(fs.Bsize) < uint64(leftMiB)<<20 {
			return
		}
		if _, err := balloon.Write(block[:size]); err != nil {
			size /= 2
		}
	}
}
