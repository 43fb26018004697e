package callsign_test

import (
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"

	"callsign.example/callsign"
	"callsign.example/callsign/callsigntest"
)

const (
	rawType  = "application/vnd.callsign.values"
	jsonType = "application/json"
)

// samples are stored under their indexes.
var samples = []string{"", "\n", "\x00\xff\n{}", strings.Repeat("x", 1024), strings.Repeat("\n", callsign.ValueSizeMax)}

func storeSamples(t *testing.T, box *callsigntest.Sandbox) {
	for i, data := range samples {
		ok(box.Client().SetValue(testContext(t), strconv.Itoa(i), []byte(data)))(t)
	}
}

// sampleProxy forwards to one replica, and counts the responses to shared lookups of values.
type sampleProxy struct {
	url    string
	shared atomic.Int32
}

// newSampleProxy expects responses of wantedType. The proxy removes the header dropped from requests.
func newSampleProxy(t *testing.T, endpoint, wantedType, dropped string) *sampleProxy {
	p, proxy := &sampleProxy{}, proxyTo(t, endpoint)
	proxy.ModifyResponse = func(resp *http.Response) error {
		if resp.Request.URL.Path != "/api/lookup/values" {
			return nil
		}
		p.shared.Add(1)
		if got := resp.Header.Get("Content-Type"); got != wantedType {
			t.Errorf("got %s, want %s", got, wantedType)
		}
		return nil
	}
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		r.Header.Del(dropped)
		proxy.ServeHTTP(w, r)
	}))
	t.Cleanup(server.Close)
	p.url = server.URL
	return p
}

// readSamples also reads an absent key. Each caller overwrites all memory that it gets.
func (p *sampleProxy) readSamples(t *testing.T) {
	c := newClient(t, callsign.Config{Endpoints: []string{p.url}, FixedEndpoints: true, Timeout: limit})
	ctx := testContext(t)
	read := func(i int) error {
		i %= len(samples) + 1
		v, err := c.GetValue(ctx, strconv.Itoa(i))
		if i == len(samples) && errors.Is(err, callsign.ErrNotFound) {
			return nil
		}
		if i == len(samples) || err != nil || v.Data == nil || string(v.Data) != samples[i] {
			return fmt.Errorf("key %d: %d bytes, %v", i, len(v.Data), err)
		}
		memory := v.Data[:cap(v.Data)]
		for at := range memory {
			memory[at] = '!'
		}
		return nil
	}
	eventually(t, "lookups have shared a request", func() bool {
		together(t, 300, read)()
		return p.shared.Load() > 0
	})
}

func TestSharedLookupsOfValuesKeepTheirBytes(t *testing.T) {
	t.Parallel()
	box := callsigntest.Start(t, callsigntest.Replicas(1))
	storeSamples(t, box)
	newSampleProxy(t, box.Endpoints[0], rawType, "").readSamples(t)
	newSampleProxy(t, box.Endpoints[0], jsonType, "Accept").readSamples(t)
}
