package main

import (
	"os"
	"time"
)

// Commands of `callsign run` whose health check passes while a file exists. It exists only between
// the first "works" and "hangs". The arguments are the name and that file.

const (
	startDelay = 150 * time.Millisecond
	healthyFor = 300 * time.Millisecond // some checks
	untilEnded = time.Hour
)

func startSlowly(name, file string) error {
	time.Sleep(startDelay)
	say("works", name, 0, commandToken(), monotonic())
	if err := os.WriteFile(file, nil, 0o644); err != nil {
		return err
	}
	for end := monotonic() + healthyFor; monotonic() < end; time.Sleep(step) {
		say("works", name, 0, commandToken(), monotonic())
	}
	return nil
}

func serve(args []string) error {
	if err := startSlowly(args[0], args[1]); err != nil {
		return err
	}
	return finish(args[0], commandToken())
}

func hang(args []string) error {
	if err := startSlowly(args[0], args[1]); err != nil {
		return err
	}
	if err := os.Remove(args[1]); err != nil {
		return err
	}
	announce("hangs", args[0], commandToken())
	time.Sleep(untilEnded)
	return nil
}

func idle(args []string) error {
	announce("idles", args[0], commandToken())
	time.Sleep(untilEnded)
	return nil
}
