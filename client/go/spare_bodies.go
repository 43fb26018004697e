package callsign

import (
	"net/http"
	"sync"
)

// spareBytesMin is above ValueSizeMax, because the caller keeps the body of a single value.
const spareBytesMin = 2 * ValueSizeMax

// spareBodies has the memory of decoded pages, which would otherwise be half of a list's garbage.
var spareBodies sync.Pool

// takeSpareBody returns an empty slice. It may have capacity if the body is large, or has raw values,
// which callers get as copies.
func takeSpareBody(resp *http.Response) []byte {
	isSmall := resp.ContentLength < spareBytesMin
	if isSmall && mediaType(resp.Header) != rawPageType {
		return nil
	}
	if spare, ok := spareBodies.Get().(*[]byte); ok {
		return (*spare)[:0]
	}
	if isSmall {
		return make([]byte, 0, spareBytesMin) // so that recycleBody keeps it
	}
	return nil
}

// recycleBody requires that nothing refers to the body any longer.
func recycleBody(body []byte) {
	if cap(body) >= spareBytesMin {
		spareBodies.Put(&body)
	}
}
