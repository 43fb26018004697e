// Readers reads the values of its arguments concurrently, and prints their keys and checksums.
// Tests also build it with the package of a release.
package main

import (
	"context"
	"crypto/sha256"
	"fmt"
	"log"
	"os"
	"sync"

	"callsign.example/callsign"
)

func main() {
	cfg, err := callsign.ConfigFromEnv()
	if err != nil {
		log.Fatal(err)
	}
	c, err := callsign.New(cfg)
	if err != nil {
		log.Fatal(err)
	}
	var readers sync.WaitGroup
	for _, key := range os.Args[1:] {
		readers.Add(1)
		go func(key string) {
			defer readers.Done()
			v, err := c.GetValue(context.Background(), key)
			if err != nil {
				log.Fatal(err)
			}
			fmt.Printf("%s %x\n", key, sha256.Sum256(v.Data))
		}(key)
	}
	readers.Wait()
}
