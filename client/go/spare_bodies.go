package callsign

import "sync"

// spareBytesMin is above ValueSizeMax, because the caller keeps the body of a single value.
const spareBytesMin = 2 * ValueSizeMax

// spareBodies has the memory of decoded pages, which would otherwise be half of a list's garbage.
var spareBodies sync.Pool

// takeSpareBody returns an empty slice. For a large body, it may have capacity.
func takeSpareBody(size int64) []byte {
	if size < spareBytesMin {
		return nil
	}
	if spare, ok := spareBodies.Get().(*[]byte); ok {
		return (*spare)[:0]
	}
	return nil
}

// recycleBody requires that nothing refers to the body any longer.
func recycleBody(body []byte) {
	if cap(body) >= spareBytesMin {
		spareBodies.Put(&body)
	}
}
