//go:build !unix

package callsign

import (
	"errors"
	"net"
	"os"
	"time"
)

// isSilent reports whether a connection is open and has no input. It may consume a byte.
func isSilent(tcp net.Conn) bool {
	// With a deadline that has passed, Read would not look at the socket.
	if tcp.SetReadDeadline(time.Now().Add(100*time.Microsecond)) != nil {
		return false
	}
	var b [1]byte
	_, err := tcp.Read(b[:])
	return errors.Is(err, os.ErrDeadlineExceeded) && tcp.SetReadDeadline(time.Time{}) == nil
}
