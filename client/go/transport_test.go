package callsign

import (
	"os"
	"path/filepath"
	"testing"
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
