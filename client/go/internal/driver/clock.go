//go:build linux

package main

import (
	"log"
	"os"
	"time"

	"callsign.example/callsign/internal/wallclock"
)

// followFakeTime shifts the client's wall clock by the seconds in the file of libfaketime, if any.
func followFakeTime() {
	path := os.Getenv("FAKETIME_TIMESTAMP_FILE")
	if path == "" {
		return
	}
	wallclock.Now = func() time.Time {
		seconds, err := os.ReadFile(path)
		if err != nil {
			log.Fatal(err)
		}
		offset, err := time.ParseDuration(string(seconds) + "s")
		if err != nil {
			log.Fatal(err)
		}
		return time.Now().Add(offset)
	}
}
