//go:build consul

package main

import (
	"fmt"
	"io"
	"log"
	"net/http"
	"strings"
	"sync/atomic"
	"time"
)

// vaultClients is the number of requests that Vault sends to its storage at a time.
const vaultClients = 128

// createToken does not decode the response, which leaves the CPUs to the measured programs.
func createToken(client *http.Client) error {
	body := strings.NewReader(`{"policies":["default"],"ttl":"1h"}`)
	request := must(http.NewRequest(http.MethodPost, *endpoint+"/v1/auth/token/create", body))
	request.Header.Set("X-Vault-Token", *token)
	response, err := client.Do(request)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	if response.StatusCode != http.StatusOK {
		reason, _ := io.ReadAll(response.Body)
		return fmt.Errorf("%s: %s", response.Status, reason)
	}
	_, err = io.Copy(io.Discard, response.Body)
	return err
}

// vaultTokens counts failures without retrying, and prints the first. The endpoint is Vault's.
func vaultTokens() figures {
	client := &http.Client{Transport: &http.Transport{MaxIdleConnsPerHost: vaultClients}}
	var created, failed atomic.Int64
	began := time.Now()
	parallel(vaultClients, func(int) {
		for time.Since(began).Seconds() < *seconds {
			if err := createToken(client); err == nil {
				created.Add(1)
			} else if failed.Add(1) == 1 {
				log.Print(err)
			}
		}
	})
	tokens := float64(created.Load())
	if tokens == 0 {
		log.Fatal("no token was created")
	}
	return figures{
		"rate":   tokens / time.Since(began).Seconds(),
		"tokens": tokens,
		"failed": float64(failed.Load()),
	}
}
