package callsign

import (
	"crypto/x509"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"time"
)

// variables maps the environment variables to the settings of a profile.
var variables = map[string]string{
	"CALLSIGN_ENDPOINTS":      "endpoint",
	"CALLSIGN_TOKEN_FILE":     "token-file",
	"CALLSIGN_CA":             "ca",
	"CALLSIGN_CERT":           "cert",
	"CALLSIGN_KEY":            "key",
	"CALLSIGN_INSECURE_TOKEN": "insecure-token",
}

// ConfigFromEnv returns the configuration that the callsign command would use. It comes from the
// first of these that exists:
//
//  1. the section CALLSIGN_PROFILE of ~/.config/callsign/config;
//  2. CALLSIGN_ENDPOINTS, CALLSIGN_TOKEN_FILE, CALLSIGN_CA, CALLSIGN_CERT, CALLSIGN_KEY and
//     CALLSIGN_INSECURE_TOKEN;
//  3. the section "default" of that file.
//
// The default endpoint is 127.0.0.1:8101.
func ConfigFromEnv() (Config, error) {
	var cfg Config
	profile, found := os.Getenv("CALLSIGN_PROFILE"), false
	if profile != "" && os.Getenv("CALLSIGN_ENDPOINTS") != "" {
		return Config{}, errors.New("callsign: CALLSIGN_PROFILE and CALLSIGN_ENDPOINTS are both set")
	}
	for variable, setting := range variables {
		if value := os.Getenv(variable); value != "" && profile == "" {
			found = true
			if err := cfg.set(setting, value, ""); err != nil {
				return Config{}, fmt.Errorf("callsign: %s: %w", variable, err)
			}
		}
	}
	if !found {
		if err := cfg.readProfile(profile); err != nil {
			return Config{}, fmt.Errorf("callsign: %w", err)
		}
	}
	if len(cfg.Endpoints) == 0 {
		cfg.Endpoints = []string{"127.0.0.1:8101"}
	}
	return cfg, nil
}

// set applies one setting. If dir is not empty, file names are relative to it.
func (cfg *Config) set(name, value, dir string) error {
	files := map[string]*string{
		"token-file": &cfg.TokenFile, "ca": &cfg.CAFile, "cert": &cfg.CertFile, "key": &cfg.KeyFile,
	}
	switch {
	case files[name] != nil:
		if dir != "" && strings.HasPrefix(value, "~/") {
			value = filepath.Join(os.Getenv("HOME"), value[2:])
		} else if dir != "" && value != "" && !filepath.IsAbs(value) {
			value = filepath.Join(dir, value)
		}
		*files[name] = value
	case name == "endpoint":
		endpoints := strings.Fields(strings.ReplaceAll(value, ",", " "))
		if len(endpoints) == 0 {
			return errors.New("the list of endpoints is empty")
		}
		cfg.Endpoints = append(cfg.Endpoints, endpoints...)
	case name == "insecure-token":
		switch strings.ToLower(value) {
		case "yes", "true", "on", "1":
			cfg.InsecureToken = true
		case "no", "false", "off", "0":
			cfg.InsecureToken = false
		default:
			return fmt.Errorf("%q is neither yes nor no", value)
		}
	case name == "timeout":
		seconds, err := strconv.ParseFloat(value, 64)
		if err != nil || !(seconds > 0 && seconds <= 3600) {
			return fmt.Errorf("%q is not a number of seconds up to 3600", value)
		}
		cfg.Timeout = time.Duration(seconds * float64(time.Second))
	case name != "color":
		return fmt.Errorf("there is no setting %q", name)
	}
	return nil
}

// readProfile applies a section of the configuration file. An empty profile is the default one,
// which need not exist.
func (cfg *Config) readProfile(profile string) error {
	base := os.Getenv("XDG_CONFIG_HOME")
	if base == "" {
		base = os.Getenv("HOME") + "/.config"
	}
	path := filepath.Join(base, "callsign", "config")
	lines, err := readLines(path)
	if err != nil && profile != "" {
		return err
	}
	section, wanted := "default", profile
	if wanted == "" {
		wanted = "default"
	}
	for i, line := range lines {
		if end := strings.IndexByte(line, ']'); end > 0 && line[0] == '[' {
			section = strings.TrimSpace(line[1:end])
		} else if line != "" && line[0] != '#' && line[0] != ';' && section == wanted {
			name, value, ok := strings.Cut(line, "=")
			if !ok {
				return fmt.Errorf("%s:%d: a setting is NAME = VALUE", path, i+1)
			}
			if err := cfg.set(strings.TrimSpace(name), unquote(value), filepath.Dir(path)); err != nil {
				return fmt.Errorf("%s:%d: %w", path, i+1, err)
			}
		}
	}
	if profile != "" && len(cfg.Endpoints) == 0 {
		return fmt.Errorf("%s has no section [%s] with an endpoint", path, profile)
	}
	return nil
}

// readLines returns the lines of a text file, without blanks at their ends.
func readLines(path string) ([]string, error) {
	text, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	lines := strings.Split(strings.TrimPrefix(string(text), "\ufeff"), "\n")
	for i := range lines {
		lines[i] = strings.TrimSpace(lines[i])
	}
	return lines, nil
}

var (
	quotedValue  = regexp.MustCompile(`^(?:"((?:[^"\\]|\\.)*)"|'([^']*)')\s*(?:[#;].*)?$`)
	valueComment = regexp.MustCompile(`(^|\s+)[#;].*`)
	headerPrefix = regexp.MustCompile(`(?i)^(authorization:\s*)?(bearer\s+)?`)
	visibleASCII = regexp.MustCompile(`^[!-~]+$`)
)

// unquote removes the quotes of a value and the comment behind it.
func unquote(value string) string {
	value = strings.TrimSpace(value)
	if m := quotedValue.FindStringSubmatch(value); m != nil {
		return strings.NewReplacer(`\"`, `"`, `\\`, `\`).Replace(m[1]) + m[2]
	}
	return valueComment.ReplaceAllString(value, "")
}

// readToken returns the token in the first line of a file that is neither empty nor a comment.
func readToken(path string) (string, error) {
	lines, err := readLines(path)
	if err != nil {
		return "", err
	}
	for _, line := range lines {
		if line != "" && line[0] != '#' {
			if token := unquote(headerPrefix.ReplaceAllString(line, "")); visibleASCII.MatchString(token) {
				return token, nil
			}
			break
		}
	}
	return "", fmt.Errorf("%s does not contain exactly one token", path)
}

// readCA returns the certificates of a PEM file, which has at least one.
func readCA(path string) (*x509.CertPool, error) {
	text, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	pool := x509.NewCertPool()
	if !pool.AppendCertsFromPEM(text) {
		return nil, fmt.Errorf("%s contains no certificate", path)
	}
	return pool, nil
}
