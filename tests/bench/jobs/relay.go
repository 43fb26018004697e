//go:build consul

package main

import (
	"bytes"
	"fmt"
	"net"
	"strings"
	"time"
)

// chunksInFlight is large enough that a connection's throughput does not depend on its delay.
const chunksInFlight = 1024

type chunk struct {
	data []byte
	due  time.Time
}

func readChunks(from net.Conn, delay time.Duration, chunks chan<- chunk) {
	defer close(chunks)
	buffer := make([]byte, 64<<10)
	for {
		size, err := from.Read(buffer)
		if err != nil {
			return
		}
		chunks <- chunk{bytes.Clone(buffer[:size]), time.Now().Add(delay)}
	}
}

// copyDelayed reads while earlier data waits, so requests that share a connection do not queue.
func copyDelayed(to, from net.Conn, delay time.Duration) {
	defer to.Close()
	chunks := make(chan chunk, chunksInFlight)
	go readChunks(from, delay, chunks)
	for next := range chunks {
		time.Sleep(time.Until(next.due))
		if _, err := to.Write(next.data); err != nil {
			from.Close()
		}
	}
}

func relayConnection(client net.Conn, target string, roundTrip time.Duration) {
	time.Sleep(roundTrip) // TCP's handshake
	server := must(net.Dial("tcp", target))
	go copyDelayed(server, client, roundTrip/2)
	copyDelayed(client, server, roundTrip/2)
}

// relay adds --seconds to each round trip, until it is killed. Each endpoint is LISTEN=TARGET.
func relay() figures {
	roundTrip := time.Duration(*seconds * float64(time.Second))
	for _, route := range strings.Split(*endpoint, ",") {
		address, target, _ := strings.Cut(route, "=")
		listener := must(net.Listen("tcp", address))
		go func() {
			for {
				go relayConnection(must(listener.Accept()), target, roundTrip)
			}
		}()
	}
	fmt.Println("listening")
	select {}
}
