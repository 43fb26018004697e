package callsign_test

import (
	"os"
	"path/filepath"
	"reflect"
	"testing"
	"time"

	"callsign.example/callsign"
)

func writeFile(t *testing.T, path, text string) {
	t.Helper()
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
}

func TestConfigFromEnv(t *testing.T) {
	home := t.TempDir()
	writeFile(t, home+"/callsign/config", `
endpoint = a:1, b:2  # comment
[test]
endpoint = "https://c:3"
ca = 'my #1.crt' ; comment
token-file = /token
timeout = 0.5
color = never
[broken]
endpiont = d:4
`)
	for _, test := range []struct {
		env  map[string]string
		want *callsign.Config // nil: an error
	}{
		{nil, &callsign.Config{Endpoints: []string{"a:1", "b:2"}}},
		{map[string]string{"PROFILE": "test", "CA": "ignored"}, &callsign.Config{Endpoints: []string{"https://c:3"},
			CAFile: home + "/callsign/my #1.crt", TokenFile: "/token", Timeout: time.Second / 2}},
		{map[string]string{"ENDPOINTS": "x:1,y:2", "INSECURE_TOKEN": "yes", "CA": "ca"},
			&callsign.Config{Endpoints: []string{"x:1", "y:2"}, InsecureToken: true, CAFile: "ca"}},
		{map[string]string{"CA": "ca"}, &callsign.Config{Endpoints: []string{"127.0.0.1:8101"}, CAFile: "ca"}},
		{map[string]string{"PROFILE": "test", "ENDPOINTS": "x:1"}, nil},
		{map[string]string{"PROFILE": "missing"}, nil},
		{map[string]string{"PROFILE": "broken"}, nil},
		{map[string]string{"INSECURE_TOKEN": "perhaps"}, nil},
	} {
		t.Setenv("XDG_CONFIG_HOME", home)
		for _, name := range []string{"PROFILE", "ENDPOINTS", "TOKEN_FILE", "CA", "CERT", "KEY", "INSECURE_TOKEN"} {
			t.Setenv("CALLSIGN_"+name, test.env[name])
		}
		got, err := callsign.ConfigFromEnv()
		if (err != nil) != (test.want == nil) || (err == nil && !reflect.DeepEqual(&got, test.want)) {
			t.Errorf("%v: got %+v, %v", test.env, got, err)
		}
	}
}

// New does not connect, so these endpoints receive nothing.
func TestNewChecksEndpoints(t *testing.T) {
	for endpoint, valid := range map[string]bool{
		"127.0.0.1:1": true, "http://[::1]:1/": true, "https://192.0.2.1:1": true,
		"http://192.0.2.1:1": false, "ftp://a:1": false, "http://a:1/api": false, "http://u:p@a:1": false, "": false,
	} {
		if _, err := callsign.New(callsign.Config{Endpoints: []string{endpoint}, Token: "secret"}); (err == nil) != valid {
			t.Errorf("%q: %v", endpoint, err)
		}
	}
	ok(callsign.New(callsign.Config{Endpoints: []string{"192.0.2.1:1"}, Token: "secret", InsecureToken: true}))(t)
}
