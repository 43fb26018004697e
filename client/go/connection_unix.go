//go:build unix

package callsign

import (
	"net"
	"syscall"
)

// isSilent reports whether a connection is open and has no input. It may consume a byte.
func isSilent(tcp net.Conn) bool {
	raw, err := tcp.(*net.TCPConn).SyscallConn()
	if err != nil {
		return false
	}
	var readErr error
	err = raw.Read(func(fd uintptr) bool {
		var b [1]byte
		_, readErr = syscall.Read(int(fd), b[:]) // the socket does not block
		return true
	})
	return err == nil && readErr == syscall.EAGAIN
}
