package callsign

import (
	"context"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

func TestPermitLoopback(t *testing.T) {
	for address, want := range map[string]bool{"127.0.0.2:1": true, "[::1]:1": true, "192.0.2.1:1": false, "x": false} {
		if err := permitLoopback("tcp", address, nil); (err == nil) != want {
			t.Errorf("%s: %v", address, err)
		}
	}
}

func TestReadToken(t *testing.T) {
	path := filepath.Join(t.TempDir(), "token")
	for text, want := range map[string]string{
		"abc": "abc", "\ufeff# comment\r\n\r\n 'abc' \r\n": "abc", "Authorization: Bearer abc\n": "abc",
		"": "", "abc admin\n": "",
	} {
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		if got, err := readToken(path); got != want || (err == nil) != (want != "") {
			t.Errorf("%q: got %q, %v", text, got, err)
		}
	}
}

func TestCredentialsWhileALookHangs(t *testing.T) {
	ctx, path := context.Background(), filepath.Join(t.TempDir(), "token")
	write := func(token string) {
		if err := os.WriteFile(path, []byte(token), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	write("first")
	c, err := newCredentials(Config{TokenFile: path}, nil)
	if err != nil {
		t.Fatal(err)
	}
	write("second")
	c.reloading, c.began = make(chan struct{}), time.Now()
	if c.get(ctx).token != "first" || c.refresh(ctx).token != "first" || !strings.Contains(c.explain(), "does not end") {
		t.Fatal(c.current.token, c.explain())
	}
	c.reloading = nil
	for end := time.Now().Add(time.Minute); c.get(ctx).token != "second"; time.Sleep(time.Millisecond) {
		if time.Now().After(end) {
			t.Fatal("the new token is not used")
		}
	}
}

func TestTargets(t *testing.T) {
	for endpoint, want := range map[string]target{
		"a.example":                 {false, "a.example:80", "a.example", "a.example"},
		"https://a.example/":        {true, "a.example:443", "a.example", "a.example"},
		"https://bücher.example:7":  {true, "xn--bcher-kva.example:7", "xn--bcher-kva.example", "xn--bcher-kva.example:7"},
		"http://[fe80::1%25eth0]:7": {false, "[fe80::1%eth0]:7", "fe80::1", "[fe80::1]:7"},
	} {
		u, _ := parseEndpoint(endpoint, false)
		if got := newTarget(u); got != want {
			t.Errorf("%s: %+v", endpoint, got)
		}
	}
}
