package callsign_test

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"

	"callsign.example/callsign"
	"callsign.example/callsign/callsigntest"
)

const (
	rawType     = "application/vnd.callsign.values"
	jsonType    = "application/json"
	jsonRelease = "0.10.0" // the last one whose lookups have only JSON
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

func TestSharedLookupsOfValuesDuringAnUpgrade(t *testing.T) {
	// Not parallel: a concurrent fork would inherit the open script, which then cannot be executed.
	daemon := filepath.Join(t.TempDir(), "callsignd")
	install := func(program string) {
		replaceFile(t, daemon, "#!/bin/sh\nexec '"+program+"' \"$@\"\n")
		if err := os.Chmod(daemon, 0o700); err != nil {
			t.Fatal(err)
		}
	}
	install(released(t, jsonRelease, "callsignd"))
	box := callsigntest.Start(t, callsigntest.Daemon(daemon))
	storeSamples(t, box)
	newSampleProxy(t, box.Endpoints[0], jsonType, "").readSamples(t)

	command := ok(filepath.Abs(ok(exec.LookPath(callsigntest.Command()))(t)))(t)
	install(filepath.Join(filepath.Dir(command), "callsignd"))
	box.Restart(1)
	newSampleProxy(t, box.Endpoints[0], rawType, "").readSamples(t)
	newSampleProxy(t, box.Endpoints[1], jsonType, "").readSamples(t)
}

func TestReleasedClientGetsItsValuesInJSON(t *testing.T) {
	t.Parallel()
	module := filepath.Join(filepath.Dir(released(t, jsonRelease, "callsignd")), "../../client/go")
	readers := filepath.Join(t.TempDir(), "readers")
	compile := exec.Command("go", "build", "-buildvcs=false", "-o", readers, ok(filepath.Abs("internal/readers/main.go"))(t))
	compile.Dir = module
	output(t, compile)

	box := callsigntest.Start(t, callsigntest.Replicas(1))
	storeSamples(t, box)
	proxy := newSampleProxy(t, box.Endpoints[0], jsonType, "")
	const copies = 60
	var keys []string
	for i := 0; i < copies*len(samples); i++ {
		keys = append(keys, strconv.Itoa(i%len(samples)))
	}
	eventually(t, "lookups have shared a request", func() bool {
		cmd := exec.Command(readers, keys...)
		cmd.Env = []string{"CALLSIGN_ENDPOINTS=" + proxy.url, "CALLSIGN_FIXED_ENDPOINTS=1"}
		lines := output(t, cmd)
		for i, data := range samples {
			if strings.Count(lines, fmt.Sprintf("%d %x", i, sha256.Sum256([]byte(data)))) != copies {
				t.Fatalf("key %d has other bytes:\n%s", i, lines)
			}
		}
		return proxy.shared.Load() > 0
	})
}
