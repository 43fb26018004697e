package main

import (
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"log"
	"os"
	"sync/atomic"
)

var programs = flag.Int("programs", 1000, "the size of a fleet")

// A member of a fleet is a program with a name, a lock and a watch.
type member struct {
	program
	held lock
	// seen is the last value that its watch has reported.
	seen      *atomic.Int64
	stopWatch context.CancelFunc
}

const watched = "/config/"

func startMember(number int) (m member, err error) {
	m.program, err = start()
	if err != nil {
		return m, err
	}
	err = m.register(fmt.Sprint("/workers", name(number)))
	if err == nil {
		m.held, err = m.lock(fmt.Sprint("/locks", name(number)))
	}
	if err != nil {
		m.close()
		return m, err
	}
	watching, stopWatch := context.WithCancel(ctx)
	m.seen, m.stopWatch = new(atomic.Int64), stopWatch
	go m.watch(watching, watched, func() {}, m.seen.Store)
	return m, nil
}

// runFleet follows the commands of ../fleet.py, and responds to each with a line of figures:
//
//	start VALUE  replaces the programs that have lost their lock, and starts the missing ones
//	put VALUE    changes the watched name
//	count VALUE  does nothing; "current" counts the watches that have seen the value
func runFleet() figures {
	var members []member
	started := 0
	for {
		var command string
		var value int
		if _, err := fmt.Fscanln(input, &command, &value); err != nil {
			return nil
		}
		switch command {
		case "start":
			for members = dropLost(members); len(members) < *programs; started++ {
				m, err := startMember(started)
				if err != nil {
					log.Print(err) // a supervisor would start the program again
					continue
				}
				members = append(members, m)
			}
		case "put":
			// After a fault, the client of etcd reports some errors instead of retrying.
			for _, m := range members {
				err := m.put(watched+"value", value)
				if err == nil {
					break
				}
				log.Print(err)
			}
		}
		check(json.NewEncoder(os.Stdout).Encode(countFleet(members, value)))
	}
}

func dropLost(members []member) []member {
	var kept []member
	for _, m := range members {
		if m.held.lost() {
			m.stopWatch()
			go m.close()
		} else {
			kept = append(kept, m)
		}
	}
	return kept
}

func countFleet(members []member, value int) figures {
	result := figures{"lost": 0, "current": 0}
	for _, m := range members {
		if m.held.lost() {
			result["lost"]++
		}
		if m.seen.Load() == int64(value) {
			result["current"]++
		}
	}
	return result
}
