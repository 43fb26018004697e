package sharing

import (
	"bytes"
	"net/http"
	"net/http/httptest"
	"sync"
	"testing"
	"time"
)

// lateWrite is a request that the network keeps until the end of its round.
type lateWrite struct {
	isShared bool
	deliver  func(http.ResponseWriter)
}

// lateWrites is common to the proxies of all replicas. The zero value is ready.
type lateWrites struct {
	mu      sync.Mutex
	awaited map[string]func() // is called when the first write with this word has arrived
	kept    []lateWrite
}

// await keeps the next write whose URL or body has the word, and then calls onArrival.
func (l *lateWrites) await(word string, onArrival func()) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.awaited == nil {
		l.awaited = map[string]func(){}
	}
	l.awaited[word] = onArrival
}

// keep reports whether it has taken the request.
func (l *lateWrites) keep(r *http.Request, body []byte, deliver func(http.ResponseWriter)) (isKept bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	text := append([]byte(r.URL.RawQuery), body...)
	for word, onArrival := range l.awaited {
		if bytes.Contains(text, []byte(word)) {
			delete(l.awaited, word)
			onArrival()
			isKept = true
		}
	}
	if isKept {
		l.kept = append(l.kept, lateWrite{r.URL.Path == "/api/batch", deliver})
	}
	return isKept
}

// deliver sends each kept write until the cluster has decided it, and counts them.
func (l *lateWrites) deliver(t *testing.T) (alone, shared int) {
	l.mu.Lock()
	kept := l.kept
	l.kept, l.awaited = nil, nil
	l.mu.Unlock()
	for _, w := range kept {
		for end := time.Now().Add(limit); !w.isDecided(); time.Sleep(delayMax) {
			if time.Now().After(end) {
				t.Fatal("the cluster does not decide a late write")
			}
		}
		if w.isShared {
			shared++
		} else {
			alone++
		}
	}
	return alone, shared
}

func (w lateWrite) isDecided() bool {
	response := httptest.NewRecorder()
	w.deliver(response)
	return response.Code < http.StatusInternalServerError
}
