package main

import (
	"fmt"
	"os"
	"os/signal"
	"syscall"
	"time"
)

// serveUntilStopped starts and stops slowly, so that a `move` or `pause` that returns early is seen.
// The arguments are the name, a path, and the length of a stop. After the first step, it creates the
// file with that path and its token, for a health check.
func serveUntilStopped(args []string) error {
	stopLength, err := time.ParseDuration(args[2])
	if err != nil {
		return err
	}
	stop := make(chan os.Signal, 1)
	signal.Notify(stop, syscall.SIGTERM)
	token := commandToken()
	start(args[0], startDelay)
	announce("works", args[0], token)
	if err := os.WriteFile(fmt.Sprint(args[1], token), nil, 0o644); err != nil {
		return err
	}
	for end := monotonic() + stopLength; len(stop) == 0 || monotonic() < end; time.Sleep(step) {
		if len(stop) == 0 {
			end = monotonic() + stopLength
		}
		announce("works", args[0], token)
	}
	return nil
}

// start takes no step of work, but shows that the command runs.
func start(name string, length time.Duration) {
	for end := monotonic() + length; monotonic() < end; time.Sleep(step) {
		announce("starts", name, commandToken())
	}
}

func stall(args []string) error {
	start(args[0], untilEnded)
	return nil
}
