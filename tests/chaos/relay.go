package main

import (
	"context"
	"io"
	"net"
	"sync/atomic"
)

// relay is the network of one client. While it is cut, connections stay open and carry nothing.
type relay struct{ isCut atomic.Bool }

// listen returns a URL that leads to the address until the context ends.
func (r *relay) listen(ctx context.Context, address string) (string, error) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return "", err
	}
	go func() {
		<-ctx.Done()
		listener.Close()
	}()
	go func() {
		for {
			client, err := listener.Accept()
			if err != nil {
				return
			}
			go r.connect(ctx, client, address)
		}
	}()
	return "http://" + listener.Addr().String(), nil
}

func (r *relay) connect(ctx context.Context, client net.Conn, address string) {
	replica, err := net.DialTimeout("tcp", address, clientTimeout)
	if err != nil {
		client.Close()
		return
	}
	go r.carry(ctx, client, replica)
	r.carry(ctx, replica, client)
}

func (r *relay) carry(ctx context.Context, from io.Reader, to io.WriteCloser) {
	defer to.Close()
	buffer := make([]byte, 4096)
	for {
		n, readErr := from.Read(buffer)
		for r.isCut.Load() {
			if !wait(ctx, appPause) {
				return
			}
		}
		if _, err := to.Write(buffer[:n]); err != nil || readErr != nil {
			return
		}
	}
}
