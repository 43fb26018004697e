package callsign

import (
	"crypto/tls"
	"fmt"
	"os"
	"path/filepath"
	"sync"
)

// credentials follows the files of the token, the CA and the client certificate. A file that is
// missing or incomplete, as while it is rewritten, leaves its last valid content in use.
type credentials struct {
	cfg Config

	mu      sync.Mutex
	current access
	loaded  [3]os.FileInfo // the files that current.pools was made from
	fault   error          // why a file could not be used at the last look
}

// access is one version of the credentials. New TLS files get new pools, so that neither an open
// connection nor a resumed TLS session keeps the old certificates in use.
type access struct {
	token string
	pools *pools
}

func newCredentials(cfg Config) (*credentials, error) {
	if cfg.KeyFile == "" {
		cfg.KeyFile = cfg.CertFile
	}
	for _, path := range []*string{&cfg.TokenFile, &cfg.CAFile, &cfg.CertFile, &cfg.KeyFile} {
		*path = absolute(*path)
	}
	c := &credentials{cfg: cfg, current: access{token: cfg.Token}}
	if err := c.loadToken(); err != nil {
		return nil, err
	}
	if err := c.loadTLS(); err != nil {
		return nil, err
	}
	return c, nil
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

// refresh returns what the files have now. The lock also limits it to one descriptor.
func (c *credentials) refresh() access {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.fault = c.loadToken()
	if err := c.loadTLS(); err != nil {
		c.fault = err
	}
	return c.current
}

// explain returns an addition to the message of a failure if a file is unusable.
func (c *credentials) explain() string {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.fault == nil {
		return ""
	}
	return fmt.Sprintf(" (earlier credentials are in use: %v)", c.fault)
}

func (c *credentials) closeIdle() {
	c.mu.Lock()
	p := c.current.pools
	c.mu.Unlock()
	p.closeIdle()
}

func (c *credentials) loadToken() error {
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
func (c *credentials) loadTLS() error {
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
	c.current.pools = newPools(tlsConfig, c.cfg.Timeout, guarded)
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
