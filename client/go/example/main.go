// Example registers a worker, elects a scheduler and follows changes.
package main

import (
	"context"
	"fmt"
	"log"
	"os"

	"callsign.example/callsign"
)

func main() {
	ctx := context.Background()
	client := must(callsign.FromEnv())
	session := must(client.NewSession(ctx, callsign.SessionOptions{Address: must(os.Hostname())}))
	must(session.Put(ctx, fmt.Sprint("workers/", session.NodeID()), 1))
	log.Fatal(client.Lead(ctx, "scheduler", callsign.LeadOptions{}, func(ctx context.Context, token uint64) error {
		return client.Watch(ctx, "workers/", func(e callsign.Event) {
			fmt.Printf("scheduler %d: %s %s\n", token, e.Kind, e.Name)
		})
	}))
}

func must[T any](v T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return v
}
