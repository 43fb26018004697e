package callsign

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"net/http"
	"strings"
	"time"
)

const (
	// idleMax applies to replicas that send no pings. They send a bookmark at least every 10 s.
	idleMax = 15 * time.Second
	// beginMax is the time in which a replica begins or refuses a stream.
	beginMax = 4 * time.Second
)

// run reads the stream of one endpoint after the other.
func (w *watcher) run(ctx context.Context) error {
	n := len(w.t.endpoints)
	var denial error // since a replica last accepted the token
	denials := 0     // attempts since the first denial
	for endpoint := int(w.t.first.Load()); ; endpoint = (endpoint + 1) % n {
		a := w.follow(ctx, endpoint)
		switch {
		case ctx.Err() != nil:
			return ctx.Err()
		case a.verdict == decided:
			return a.err
		case a.verdict == denied:
			denial = a.err
		case a.fromReplica():
			denial, denials = nil, 0
		}
		if denial != nil {
			if denials++; denials >= n {
				return denial
			}
		}
		if w.failures++; w.failures > n && !w.offline {
			w.offline = true
			err := &undecidedError{kind: ErrUnavailable, detail: w.t.endpoints[endpoint] + ": " + a.err.Error()}
			w.report(ctx, Event{Kind: EventDisconnected, Err: err})
		}
		pause := backoff(w.failures/n) / time.Duration(n)
		if n == 1 && a.retryAfter() > pause {
			pause = a.retryAfter()
		}
		sleep(ctx, pause)
	}
}

// beginLimit returns how long an endpoint may take to begin its stream. It doubles after each pass
// over all endpoints, which may only be slow.
func (w *watcher) beginLimit() time.Duration {
	if n := len(w.t.endpoints); n > 1 && w.failures/n < 4 {
		return 2 * patience << (w.failures / n)
	}
	return beginMax
}

// follow reads one stream until it ends. The result always has an error.
func (w *watcher) follow(ctx context.Context, endpoint int) attempt {
	r := &request{method: http.MethodGet, path: "/api/watch", header: map[string]string{"Callsign-Ping": "1"}}
	w.partial, w.listing = nil, nil
	if w.resumable {
		r.header["Last-Event-ID"], r.header["Callsign-Mark"] = decimal(w.revision), w.mark
	} else {
		w.listing = map[string]Entry{}
	}
	streamCtx, cancel := context.WithCancel(ctx)
	defer cancel()
	silence := time.AfterFunc(w.beginLimit(), cancel)
	defer silence.Stop()

	resp, err := w.t.send(streamCtx, endpoint, r, w.query)
	if err != nil {
		return unsent(endpoint, err)
	}
	if resp.StatusCode >= 400 {
		return judge(endpoint, resp)
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK || !strings.HasPrefix(resp.Header.Get("Content-Type"), "text/event-stream") {
		return unsent(endpoint, fmt.Errorf("status %d, not an event stream", resp.StatusCode))
	}
	silence.Stop()
	if w.offline {
		w.offline = false
		w.report(ctx, Event{Kind: EventReconnected})
	}
	body := &timedReader{r: resp.Body, timer: silence, limit: idleMax}
	if resp.Header.Get("Callsign-Ping") != "" {
		body.limit = silenceMax
	}
	return attempt{verdict: lost, header: resp.Header, err: w.readEvents(ctx, body)}
}

// readEvents parses a text/event-stream. An event counts only when its empty line has arrived.
func (w *watcher) readEvents(ctx context.Context, body io.Reader) error {
	var kind, data string
	var hasID bool
	lines := bufio.NewScanner(body)
	for lines.Scan() {
		field, value, _ := strings.Cut(lines.Text(), ":")
		switch value = strings.TrimPrefix(value, " "); {
		case field == "event":
			kind = value
		case field == "data" && len(data) < bodyBytesMax:
			data += value + "\n"
		case field == "id":
			hasID = true
		case lines.Text() == "":
			if err := w.onEvent(ctx, kind, data, hasID); err != nil {
				return err
			}
			kind, data, hasID = "", "", false
		}
	}
	if err := lines.Err(); err != nil {
		return fmt.Errorf("the stream is silent or broken: %w", err)
	}
	return io.ErrUnexpectedEOF
}

// timedReader runs a timer during each read, so that a slow handler does not count as silence.
type timedReader struct {
	r     io.Reader
	timer *time.Timer
	limit time.Duration
}

func (t *timedReader) Read(p []byte) (int, error) {
	t.timer.Reset(t.limit)
	defer t.timer.Stop()
	return t.r.Read(p)
}
