// Writers registers the names 0 to 199 at the same time, so that its writes share requests.
package main

import (
	"context"
	"log"
	"strconv"
	"sync"
	"time"

	"callsign.example/callsign"
)

func main() {
	client, err := callsign.FromEnv()
	if err != nil {
		log.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()

	var writers sync.WaitGroup
	for number := range 200 {
		writers.Go(func() {
			if _, err := client.Put(ctx, strconv.Itoa(number), 1, 1); err != nil {
				log.Fatal(err)
			}
		})
	}
	writers.Wait()
}
