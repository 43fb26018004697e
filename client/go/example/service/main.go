// Service is registered while it serves, and frees its name on SIGTERM: ADDRESS=HOST:PORT service
package main

import (
	"context"
	"fmt"
	"log"
	"net"
	"net/http"
	"os"
	"os/signal"
	"syscall"

	"callsign.example/callsign"
)

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM, os.Interrupt)
	defer stop()
	address := os.Getenv("ADDRESS")
	client := must(callsign.FromEnv())
	server := &http.Server{Handler: lookUp(client)}
	go server.Serve(must(net.Listen("tcp", address)))

	session := must(client.NewSession(ctx, callsign.SessionOptions{Address: address}))
	must(session.Put(ctx, fmt.Sprint("web/", session.NodeID()), uint64(os.Getpid())))
	<-ctx.Done()

	// Free the name first, so that no new clients come while the last requests finish.
	if err := session.Close(); err != nil {
		log.Print("the name is left to expire: ", err)
	}
	server.Shutdown(context.Background())
}

func must[T any](v T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return v
}
