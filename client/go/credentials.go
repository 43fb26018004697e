package callsign

import (
	"context"
	"crypto/tls"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"time"
)

const (
	// reloadInterval is how long requests use the credentials before their files are checked again.
	reloadInterval = 100 * time.Millisecond
	// reloadWaitMax limits how long requests wait for a reload, in case the file system hangs.
	reloadWaitMax = 250 * time.Millisecond
)

// credentials follows the files of the token, the CA and the client certificate. A file that is
// missing or incomplete, as while it is rewritten, leaves its last valid content in use.
//
// One goroutine at a time reloads the files, without the mutex. So a file system that hangs costs
// one thread and one descriptor, and stops no request.
type credentials struct {
	files credentialFiles // belongs to the running reload

	mu        sync.Mutex
	current   access
	fault     error         // why a file could not be used at the last reload
	began     time.Time     // start of the running or last reload
	reloading chan struct{} // closed when the running reload ends; nil without one
}

// credentialFiles has the last valid content of the files.
type credentialFiles struct {
	cfg     Config
	books   []*addressBook // of the given endpoints
	current access
	loaded  [3]os.FileInfo // the files that current.pools was made from
}

// access is one version of the credentials. New TLS files get new pools, so that neither an open
// connection nor a resumed TLS session keeps the old certificates in use.
type access struct {
	token string
	pools *pools
}

func newCredentials(cfg Config, given []*endpoint) (*credentials, error) {
	if cfg.KeyFile == "" {
		cfg.KeyFile = cfg.CertFile
	}
	for _, path := range []*string{&cfg.TokenFile, &cfg.CAFile, &cfg.CertFile, &cfg.KeyFile} {
		*path = absolute(*path)
	}
	files := credentialFiles{cfg: cfg, current: access{token: cfg.Token}}
	for _, e := range given {
		files.books = append(files.books, e.book)
	}
	if err := files.loadToken(); err != nil {
		return nil, err
	}
	if err := files.loadTLS(); err != nil {
		return nil, err
	}
	return &credentials{files: files, current: files.current}, nil
}

// absolute keeps a path valid when the program changes its directory.
func absolute(path string) string {
	if path == "" || filepath.IsAbs(path) {
		return path
	}
	dir, err := os.Getwd()
	if err != nil {
		return path
	}
	return dir + string(filepath.Separator) + path
}

// get returns the credentials for a request. The first request after reloadInterval waits for a reload.
func (c *credentials) get(ctx context.Context) access {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.reloading == nil && time.Since(c.began) >= reloadInterval {
		c.startReload()
		c.awaitReload(ctx)
	}
	return c.current
}

// refresh returns what the files have now, unless the file system hangs.
func (c *credentials) refresh(ctx context.Context) access {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.reloading != nil && !c.awaitReload(ctx) { // that reload may have read the files before the change
		return c.current
	}
	if c.reloading == nil {
		c.startReload()
	}
	c.awaitReload(ctx)
	return c.current
}

// startReload reads the files in the background. The caller holds the mutex.
func (c *credentials) startReload() {
	done := make(chan struct{})
	c.reloading, c.began = done, time.Now()
	go func() {
		defer close(done)
		fault := c.files.loadToken()
		if err := c.files.loadTLS(); err != nil {
			fault = err
		}
		c.mu.Lock()
		defer c.mu.Unlock()
		c.current, c.fault, c.reloading = c.files.current, fault, nil
	}()
}

// awaitReload reports whether the running reload has ended in time. The caller holds the mutex, which
// is released meanwhile.
func (c *credentials) awaitReload(ctx context.Context) bool {
	done := c.reloading
	timer := time.NewTimer(reloadWaitMax - time.Since(c.began))
	defer timer.Stop()
	c.mu.Unlock()
	defer c.mu.Lock()
	select {
	case <-done:
		return true
	case <-timer.C:
	case <-ctx.Done():
	}
	return false
}

// explain returns an addition to the message of a failure if a file is unusable.
func (c *credentials) explain() string {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.reloading != nil && time.Since(c.began) >= reloadWaitMax {
		return " (earlier credentials are in use: reading their files does not end)"
	}
	if c.fault == nil {
		return ""
	}
	return fmt.Sprintf(" (earlier credentials are in use: %v)", c.fault)
}

// pools returns the current pools without a reload.
func (c *credentials) pools() *pools {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.current.pools
}

func (c *credentialFiles) loadToken() error {
	if c.cfg.TokenFile == "" {
		return nil
	}
	if c.current.pools != nil && isPipe(c.cfg.TokenFile) {
		return nil
	}
	token, err := readToken(c.cfg.TokenFile)
	if err != nil {
		return err
	}
	c.current.token = token
	return nil
}

// isPipe reports whether a file can be read only once.
func isPipe(path string) bool {
	info, err := os.Stat(path)
	return err == nil && !info.Mode().IsRegular()
}

// loadTLS makes new pools if a file has changed.
func (c *credentialFiles) loadTLS() error {
	var files [3]os.FileInfo
	changed := c.current.pools == nil
	for i, path := range []string{c.cfg.CAFile, c.cfg.CertFile, c.cfg.KeyFile} {
		if path == "" {
			continue
		}
		info, err := os.Stat(path)
		if err != nil {
			return err
		}
		if c.current.pools != nil && !info.Mode().IsRegular() {
			return nil // a pipe can be read only once
		}
		files[i] = info
		changed = changed || !sameVersion(info, c.loaded[i])
	}
	if !changed {
		return nil
	}
	tlsConfig, err := readTLS(c.cfg)
	if err != nil {
		return err
	}
	if old := c.current.pools; old != nil {
		go old.closeIdle() // closing a TLS connection writes to it
	}
	guarded := c.current.token != "" && !c.cfg.InsecureToken
	c.current.pools = newPools(c.books, tlsConfig, c.cfg.Timeout, guarded)
	c.loaded = files
	return nil
}

func sameVersion(a, b os.FileInfo) bool {
	return os.SameFile(a, b) && a.Size() == b.Size() && a.ModTime().Equal(b.ModTime())
}

func readTLS(cfg Config) (*tls.Config, error) {
	c := &tls.Config{MinVersion: tls.VersionTLS12, ClientSessionCache: tls.NewLRUClientSessionCache(0)}
	if cfg.CAFile != "" {
		roots, err := readCA(cfg.CAFile)
		if err != nil {
			return nil, err
		}
		c.RootCAs = roots
	}
	if cfg.KeyFile != "" {
		cert, err := tls.LoadX509KeyPair(cfg.CertFile, cfg.KeyFile)
		if err != nil {
			return nil, fmt.Errorf("client certificate: %w", err)
		}
		c.Certificates = []tls.Certificate{cert}
	}
	return c, nil
}
