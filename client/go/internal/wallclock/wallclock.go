// Package wallclock lets the conformance suite replace the wall clock, because libfaketime does not
// affect programs in Go.
package wallclock

import "time"

// Now may be replaced before the first client is made.
var Now = time.Now
