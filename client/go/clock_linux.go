package callsign

import (
	"syscall"
	"time"
	"unsafe"
)

// leaseClock returns CLOCK_BOOTTIME. Unlike Go's monotonic clock, it continues while the machine
// is suspended, as leases do.
func leaseClock() time.Duration {
	const clockBoottime = 7
	var ts syscall.Timespec
	_, _, errno := syscall.RawSyscall(syscall.SYS_CLOCK_GETTIME, clockBoottime, uintptr(unsafe.Pointer(&ts)), 0)
	if errno != 0 {
		panic("callsign: cannot read CLOCK_BOOTTIME: " + errno.Error())
	}
	return time.Duration(ts.Nano())
}
