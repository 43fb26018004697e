package callsign_test

import (
	"context"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"io"
	"math/big"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"callsign.example/callsign"
	"callsign.example/callsign/callsigntest"
)

// managed is one replica that "callsignd init" has prepared.
type managed struct {
	t       *testing.T
	home    string
	replica *exec.Cmd
	cfg     callsign.Config
}

var portsTried atomic.Int32

// freePort returns a port below the range that the kernel assigns, so that no other test takes it
// while the replica does not run.
func freePort(t *testing.T) string {
	const first, count = 10000, 5000
	for range count {
		offset := os.Getpid() + int(portsTried.Add(1))
		port := fmt.Sprint(first + offset%count)
		listener, err := net.Listen("tcp", "127.0.0.1:"+port)
		if err == nil {
			listener.Close()
			return port
		}
	}
	t.Fatal("no free port")
	return ""
}

func startManaged(t *testing.T) *managed {
	m := &managed{t: t, home: t.TempDir()}
	ports := []string{freePort(t), freePort(t)}
	output(t, m.program("callsignd", "init", "--address", "127.0.0.1", "--http-name", "localhost",
		"--peer-port", ports[0], "--http-port", ports[1], "--dir", m.home+"/replica"))
	m.start()
	t.Cleanup(m.kill)
	m.cfg = callsign.Config{
		Endpoints: []string{"localhost:" + ports[1]}, CAFile: m.home + "/ca.crt", TokenFile: m.home + "/token",
	}
	profile := string(ok(os.ReadFile(m.home + "/.config/callsign/config"))(t))
	_, ca, _ := strings.Cut(profile, "\nca = ")
	ca, _, _ = strings.Cut(ca, "\n")
	if !filepath.IsAbs(ca) {
		ca = m.home + "/.config/callsign/" + ca
	}
	replaceFile(t, m.cfg.CAFile, string(ok(os.ReadFile(ca))(t)))
	replaceFile(t, m.cfg.TokenFile, m.run("token", "create", "app", "write"))
	return m
}

func (m *managed) program(name string, args ...string) *exec.Cmd {
	dir := filepath.Dir(ok(exec.LookPath(callsigntest.Command()))(m.t))
	path := filepath.Join(dir, name)
	if _, err := os.Stat(path); err != nil {
		path = name // an installation has the daemon in another directory
	}
	cmd := exec.Command(path, args...)
	cmd.Env = []string{"HOME=" + m.home, "PATH=" + os.Getenv("PATH")}
	return cmd
}

func (m *managed) run(args ...string) string {
	m.t.Helper()
	return output(m.t, m.program("callsign", append(args, "--timeout", "40")...))
}

func (m *managed) start() {
	m.replica = m.program("callsignd", "--config", m.home+"/replica/callsignd.conf")
	var log strings.Builder
	m.replica.Stderr = &log
	result(nil, m.replica.Start())(m.t, "ok")
	healthy := func() bool { return m.program("callsign", "health").Run() == nil }
	if !poll(healthy) {
		m.kill()
		m.t.Fatalf("the replica did not start:\n%s", &log)
	}
}

func (m *managed) kill() {
	_ = m.replica.Process.Kill()
	_ = m.replica.Wait()
}

func TestCARotation(t *testing.T) {
	t.Parallel()
	m, ctx := startManaged(t), testContext(t)
	c := newClient(t, m.cfg)
	s := newSession(t, c, callsign.SessionOptions{TTL: time.Minute})
	ok(s.Put(ctx, "before", 1))(t)
	w := startWatch(t, c, "after")
	w.expect("synced")
	outdated := m.cfg
	outdated.CAFile += ".old"
	replaceFile(t, outdated.CAFile, string(ok(os.ReadFile(m.cfg.CAFile))(t)))

	m.run("ca", "rotate")
	m.run("ca", "update")
	update := []string{"ca", "update", "--endpoint", m.cfg.Endpoints[0], "--ca", m.cfg.CAFile, "--token-file", m.cfg.TokenFile}
	m.run(update...)
	m.run("ca", "rotate", "--grace", "0")
	eventually(t, "the rotation has ended", func() bool { return m.run("ca", "status") == "steady" })
	m.kill()
	m.start()

	result(newClient(t, outdated).Get(ctx, "before"))(t, "unavailable")
	ok(s.Put(ctx, "after", 1))(t)
	ok(c.Get(ctx, "before"))(t)
	for receive(t, "the new name", w.events).Name != "after" {
	}
}

// The requests have the first token, and reach the only replica after it was revoked.
func TestTokenRotationWithRequestsInFlight(t *testing.T) {
	t.Parallel()
	m, ctx := startManaged(t), testContext(t)
	ok(newClient(t, m.cfg).Put(ctx, "a", 1, 1))(t)
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(ok(os.ReadFile(m.cfg.CAFile))(t))
	proxy := proxyTo(t, "https://"+m.cfg.Endpoints[0])
	proxy.Transport = &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots}, DisableKeepAlives: true}
	g := newGate(t, proxy, func(*http.Request) bool { return true })
	c := newClient(t, callsign.Config{Endpoints: []string{g.url}, TokenFile: m.cfg.TokenFile, Timeout: limit})

	errs := make(chan error, 10)
	for i := range 5 {
		name := fmt.Sprint(i)
		go func() { _, err := c.Get(ctx, "a"); errs <- err }()
		go func() { _, err := c.Put(ctx, name, 1, 1, callsign.IfAbsent()); errs <- err }()
	}
	g.await(10)
	replaceFile(t, m.cfg.TokenFile, m.run("token", "create", "next", "write"))
	m.run("token", "revoke", "app")
	g.open()
	for range 10 {
		result(nil, receive(t, "a response", errs))(t, "ok")
	}

	// A revocation also ends the stream of a watch.
	w := startWatch(t, newClient(t, m.cfg), "watched")
	w.expect("synced")
	replaceFile(t, m.cfg.TokenFile, m.run("token", "create", "last", "write"))
	m.run("token", "revoke", "next")
	ok(c.Put(ctx, "watched", 1, 1))(t)
	w.expect("put watched")

	replaceFile(t, m.cfg.TokenFile, "")
	result(c.Get(ctx, "a"))(t, "ok")
	m.run("token", "revoke", "last")
	_, err := c.Get(ctx, "a")
	if result(nil, err)(t, "refused unauthorized"); !strings.Contains(err.Error(), m.cfg.TokenFile) {
		t.Fatal("the error does not name the unusable file:", err)
	}
}

func newCertificate(t *testing.T, serial int64) (cert, key string) {
	public, private, err := ed25519.GenerateKey(rand.Reader)
	result(nil, err)(t, "ok")
	template := &x509.Certificate{
		SerialNumber: big.NewInt(serial), DNSNames: []string{"localhost"}, NotAfter: time.Now().Add(time.Hour),
	}
	encode := func(kind string, der []byte) string {
		return string(pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der}))
	}
	return encode("CERTIFICATE", ok(x509.CreateCertificate(rand.Reader, template, template, public, private))(t)),
		encode("PRIVATE KEY", ok(x509.MarshalPKCS8PrivateKey(private))(t))
}

// Replicas ask for no client certificate, but a gateway may.
func TestRenewedClientCertificate(t *testing.T) {
	t.Parallel()
	var serial atomic.Int64
	gateway := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		serial.Store(r.TLS.PeerCertificates[0].SerialNumber.Int64())
		io.WriteString(w, entryJSON)
	}))
	ca, caKey := newCertificate(t, 9)
	pair := ok(tls.X509KeyPair([]byte(ca), []byte(caKey)))(t)
	gateway.TLS = &tls.Config{Certificates: []tls.Certificate{pair}, ClientAuth: tls.RequireAnyClientCert}
	gateway.StartTLS()
	defer gateway.Close()
	dir := t.TempDir()
	cfg := callsign.Config{Endpoints: []string{gateway.URL}, CAFile: dir + "/ca", CertFile: dir + "/cert", KeyFile: dir + "/key"}
	cert, key := newCertificate(t, 1)
	replaceFile(t, cfg.CAFile, ca)
	replaceFile(t, cfg.CertFile, cert)
	replaceFile(t, cfg.KeyFile, key)
	c := newClient(t, cfg)
	expect := func(want int64) {
		t.Helper()
		if ok(c.Get(context.Background(), "a"))(t); serial.Load() != want {
			t.Fatalf("the gateway saw certificate %d, want %d", serial.Load(), want)
		}
	}
	expect(1)
	cert, key = newCertificate(t, 2)
	replaceFile(t, cfg.CertFile, cert)
	c.Close()
	expect(1) // the key does not match yet
	replaceFile(t, cfg.KeyFile, key)
	eventually(t, "the gateway sees the new certificate", func() bool {
		ok(c.Get(context.Background(), "a"))(t)
		return serial.Load() == 2
	})
	result(nil, os.Remove(cfg.CAFile))(t, "ok")
	c.Close()
	expect(2)
}

func TestRefusedEnvironmentNamesTheSettingOfGo(t *testing.T) {
	t.Parallel()
	box, ctx := callsigntest.Start(t, callsigntest.Replicas(1), callsigntest.Secure()), testContext(t)
	cfg := box.Config()
	cfg.TokenFile = t.TempDir() + "/token"
	replaceFile(t, cfg.TokenFile, command(t, box, "token", "create", "seven", "write", "env=7", "own-leases"))
	c := ok(callsign.New(cfg))(t)
	t.Cleanup(c.Close)
	for call, err := range map[string]error{
		"Get":     errorOf(c.Get(ctx, "a")),
		"Batch":   errorOf(c.Batch(ctx, callsign.PutOp("a", 1, 1))),
		"Watch":   c.Watch(ctx, "", func(callsign.Event) {}),
		"TryLock": errorOf(newSession(t, c, long).TryLock(ctx, "a")),
	} {
		result(nil, err)(t, "refused forbidden")
		if !strings.HasSuffix(err.Error(), "(7): choose one with Client.InEnvironment") {
			t.Errorf("%s: %v", call, err)
		}
	}
	ok(c.InEnvironment(7).Put(ctx, "a", 1, 1))(t)
}
