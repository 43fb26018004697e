// Example registers a worker, elects a scheduler and follows changes.
package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"os/signal"
	"syscall"
	"time"

	"callsign.example/callsign"
)

func main() {
	client, err := callsign.FromEnv()
	if err != nil {
		log.Fatal(err)
	}
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM, os.Interrupt)
	defer stop()
	for ctx.Err() == nil { // begins again after an outage or a lost leadership
		if err := run(ctx, client); ctx.Err() == nil {
			log.Print(err)
			time.Sleep(time.Second)
		}
	}
}

func run(ctx context.Context, client *callsign.Client) error {
	host, _ := os.Hostname()
	session, err := client.NewSession(ctx, callsign.SessionOptions{Address: host})
	if err != nil {
		return err
	}
	defer session.Close()
	if _, err := session.Put(ctx, fmt.Sprint("workers/", session.NodeID()), 1); err != nil {
		return err
	}
	return client.Lead(ctx, "scheduler", callsign.LeadOptions{}, func(ctx context.Context, token uint64) error {
		return client.Watch(ctx, "workers/", func(e callsign.Event) {
			fmt.Printf("scheduler %d: %s %s\n", token, e.Kind, e.Name)
		})
	})
}
