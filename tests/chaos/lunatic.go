package main

import (
	"fmt"
	"math"
	"path/filepath"
	"time"
)

// A real lunatic node whose guest competes for lockNames: "compete" in tests/lunatic/guest.c. As in
// production, it reaches three replicas through HAProxy.

const (
	lunaticKind       = "lunatic-lead"
	lunaticReporter   = "lunatic-reporter" // a second node, for reportedName
	lunaticCannotJoin = 1                  // exit status
	proxyPort         = 3030
	proxyReplicas     = 3
)

// dayAtBoot converts the time of day to CLOCK_MONOTONIC, which a guest cannot read.
var dayAtBoot = measureDayAtBoot()

// measureDayAtBoot takes the best of several readings, because a thread can be preempted.
func measureDayAtBoot() int64 {
	best := int64(math.MinInt64)
	for i := 0; i < 10; i++ {
		day := time.Now().UnixNano()
		if difference := day - monotonic(); difference > best {
			best = difference
		}
	}
	return best
}

func (a *applications) hasLunatic() bool { return a.run.o.lunatic }

// proxyAddress returns an address that no other run uses.
func (l *lab) proxyAddress() string {
	if l.netns {
		return fmt.Sprintf("127.0.0.1:%d", proxyPort)
	}
	return fmt.Sprintf("%s:%d", l.hosts[1], proxyPort)
}

func (a *applications) lunaticProxy() service {
	words := []string{"env", "CALLSIGN_LISTEN=" + a.run.lab.proxyAddress()}
	for i := 0; i < proxyReplicas; i++ {
		address := a.run.lab.httpAddress(1 + i%a.Replicas)
		words = append(words, fmt.Sprintf("CALLSIGN_REPLICA_%d=%s", i+1, address))
	}
	words = append(words, "haproxy", "-db", "-f", filepath.Join(a.run.o.candidates, "node.cfg"))
	return service{words: fixed(words...), take: func(*process, string) {}}
}

func (a *applications) lunaticCandidate(kind, guest string) *candidate {
	dir := a.run.o.candidates
	words := fixed("env", fmt.Sprint("CALLSIGN_LEASE_MS=", leadTTL.Milliseconds()),
		filepath.Join(dir, "lunatic"), "node", "http://"+a.run.lab.proxyAddress()+"/",
		"--wasm", filepath.Join(dir, guest))
	return &candidate{kind: kind, words: words, rest: restMax, outageStatus: lunaticCannotJoin}
}
