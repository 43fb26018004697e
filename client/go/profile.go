package callsign

import (
	"crypto/x509"
	"encoding/base64"
	"errors"
	"fmt"
	"math"
	"net/netip"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"time"
)

// This file follows the rules of the callsign command. tests/conformance/settings_vectors.py has the
// cases on which they agree.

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
//
// A job of "callsign run" gets the cluster and the credentials of its lock instead, unless it has
// changed CALLSIGN_PROFILE or CALLSIGN_ENDPOINTS, or its HOME or XDG_CONFIG_HOME leads to another
// file with the profile that these rules choose.
func ConfigFromEnv() (Config, error) {
	if followsLock() {
		return configOfLock()
	}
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
		if profile != "" {
			return Config{}, fmt.Errorf("callsign: %s has no section [%s] with an endpoint",
				configPath(), profile)
		}
		cfg.Endpoints = []string{"127.0.0.1:8101"}
	}
	return cfg, nil
}

// ofRun reads a variable of "callsign run", which sets CALLSIGN_LOCK_X to its own setting, and
// CALLSIGN_OUTER_X to CALLSIGN_X.
func ofRun(kind, variable string) string {
	return os.Getenv(strings.Replace(variable, "_", "_"+kind+"_", 1))
}

func isChangedByJob(variable string) bool {
	return os.Getenv(variable) != ofRun("OUTER", variable)
}

func followsLock() bool {
	hasChosen := isChangedByJob("CALLSIGN_ENDPOINTS") || isChangedByJob("CALLSIGN_PROFILE")
	return os.Getenv("CALLSIGN_LOCK_ENDPOINTS") != "" && !hasChosen && !hasOwnProfile()
}

// hasOwnProfile reports whether a job has another file than "callsign run", and would take a cluster
// or credentials from it outside of that. A file with an error counts, so that the error is reported.
func hasOwnProfile() bool {
	profile := os.Getenv("CALLSIGN_PROFILE")
	for variable, setting := range variables {
		if os.Getenv(variable) != "" && (profile == "" || setting == "endpoint") {
			return false
		}
	}
	if !isOtherConfig(configPath()) {
		return false
	}
	var own Config
	if err := own.readProfile(profile); err != nil {
		return true
	}
	return len(own.Endpoints) > 0 || own.TokenFile != "" || own.CAFile != "" || own.CertFile != ""
}

// isOtherConfig reports whether path exists, and is not the file of "callsign run".
func isOtherConfig(path string) bool {
	outerPath := os.Getenv("CALLSIGN_OUTER_CONFIG")
	if _, err := os.Lstat(path); err != nil || outerPath == "" || outerPath == path {
		return false
	}
	own, ownErr := os.Stat(path)
	outer, outerErr := os.Stat(outerPath)
	return ownErr != nil || outerErr != nil || !os.SameFile(own, outer)
}

func configOfLock() (Config, error) {
	values := map[string]string{"timeout": os.Getenv("CALLSIGN_LOCK_TIMEOUT")}
	for variable, setting := range variables {
		values[setting] = ofRun("LOCK", variable)
		if isChangedByJob(variable) {
			values[setting] = os.Getenv(variable)
		}
	}
	var cfg Config
	for setting, value := range values {
		if value == "" {
			continue
		}
		if err := cfg.set(setting, value, ""); err != nil {
			return Config{}, fmt.Errorf("callsign: %s: %w", setting, err)
		}
	}
	return cfg, nil
}

// set applies one setting. If dir is not empty, file names are relative to it.
func (cfg *Config) set(name, value, dir string) error {
	var err error
	switch name {
	case "endpoint":
		err = cfg.addEndpoints(value)
	case "token-file":
		cfg.TokenFile = resolvePath(value, dir)
	case "ca":
		cfg.CAFile = resolvePath(value, dir)
	case "cert":
		cfg.CertFile = resolvePath(value, dir)
	case "key":
		cfg.KeyFile = resolvePath(value, dir)
	case "insecure-token":
		cfg.InsecureToken, err = parseSwitch(value)
	case "timeout":
		cfg.Timeout, err = parseTimeout(value)
	case "color": // only the command uses it
	default: // The name is not shown, because the line may be a token.
		err = errors.New("there is no such setting: the settings are endpoint, token-file, ca, " +
			"cert, key, insecure-token, timeout and color")
	}
	return err
}

// resolvePath does not clean the path: behind a symbolic link, ".." leads to another directory.
func resolvePath(path, dir string) string {
	if dir == "" || path == "" || filepath.IsAbs(path) {
		return path
	}
	if strings.HasPrefix(path, "~/") {
		return os.Getenv("HOME") + path[1:]
	}
	return dir + "/" + path
}

func (cfg *Config) addEndpoints(list string) error {
	endpoints := strings.Fields(strings.ReplaceAll(list, ",", " "))
	if len(endpoints) == 0 {
		return errors.New("the list of endpoints is empty")
	}
	for i, endpoint := range endpoints {
		if !isEndpoint(endpoint) { // It is not shown, because it may contain a password.
			return fmt.Errorf("endpoint %d is not of the form http://host:port", i+1)
		}
	}
	cfg.Endpoints = append(cfg.Endpoints, endpoints...)
	return nil
}

// The groups are an IPv6 address and the port.
var endpointForm = regexp.MustCompile(
	`^(?i:https?://)?(?:\[([^]]+)\]|[-.\w~[:^ascii:]]+)(?::(\d*))?/?$`)

func isEndpoint(endpoint string) bool {
	parts := endpointForm.FindStringSubmatch(endpoint)
	isPortAlone := strings.Trim(endpoint, "0123456789") == ""
	if parts == nil || isPortAlone {
		return false
	}
	if ipv6 := parts[1]; ipv6 != "" {
		if address, err := netip.ParseAddr(ipv6); err != nil || !address.Is6() {
			return false
		}
	}
	_, err := strconv.ParseUint("0"+parts[2], 10, 16)
	return err == nil
}

func parseSwitch(value string) (bool, error) {
	switch strings.ToLower(value) {
	case "yes", "true", "on", "1":
		return true, nil
	case "no", "false", "off", "0":
		return false, nil
	}
	return false, fmt.Errorf("%q is neither yes nor no", value)
}

var timeUnits = map[string]time.Duration{
	"": time.Second, "ms": time.Millisecond, "s": time.Second, "m": time.Minute, "min": time.Minute,
	"h": time.Hour, "d": 24 * time.Hour,
}

// A time is a sum of such terms, as in base/timespan.h. "M" is no unit, because it could mean months.
var timeTerm = regexp.MustCompile(`^(\+?[0-9.]+(?:[eE][-+]?[0-9]+)?)(?: *((?i:ms|min|s|h|d)|m)|$)`)

// sumNanoseconds returns 0 if the time is malformed.
func sumNanoseconds(value string) float64 {
	sum := 0.0
	for value != "" {
		term := timeTerm.FindStringSubmatch(value)
		if term == nil {
			return 0
		}
		count, err := strconv.ParseFloat(term[1], 64)
		if err != nil {
			return 0
		}
		sum += count * float64(timeUnits[strings.ToLower(term[2])])
		value = value[len(term[0]):]
	}
	return math.Round(sum)
}

func parseTimeout(value string) (time.Duration, error) {
	nanoseconds := sumNanoseconds(value)
	inRange := nanoseconds > 0 && nanoseconds <= float64(time.Hour)
	if !inRange {
		return 0, fmt.Errorf("the timeout must be a time up to 1h, such as 5, 500ms or 2m, not %q", value)
	}
	return time.Duration(nanoseconds), nil
}

func configDir() string {
	base := os.Getenv("XDG_CONFIG_HOME")
	if base == "" {
		base = os.Getenv("HOME") + "/.config"
	}
	return base + "/callsign"
}

func configPath() string {
	return configDir() + "/config"
}

// readProfile applies a section of the configuration file. An empty profile is the default one,
// whose file need not exist.
func (cfg *Config) readProfile(profile string) error {
	dir, path := configDir(), configPath()
	if _, err := os.Lstat(path); err != nil && profile == "" {
		return nil
	}
	lines, err := readLines(path)
	if err != nil {
		return err
	}
	section, wanted := "default", profile
	if wanted == "" {
		wanted = "default"
	}
	hasOtherCase := false
	for i, line := range lines {
		switch {
		case line == "" || line[0] == '#' || line[0] == ';':
		case line[0] == '[':
			section, err = parseSection(line)
			hasOtherCase = hasOtherCase || (section != wanted && strings.EqualFold(section, wanted))
		case section == wanted:
			err = cfg.applyLine(line, dir)
		}
		if err != nil {
			return fmt.Errorf("%s:%d: %w", path, i+1, err)
		}
	}
	if len(cfg.Endpoints) > 0 {
		return nil
	}
	if hasOtherCase {
		return fmt.Errorf("%s: the section must be spelt [%s]", path, wanted)
	}
	return nil
}

func parseSection(line string) (string, error) {
	name, _, isClosed := strings.Cut(line[1:], "]")
	if !isClosed {
		return "", errors.New("a section name must end with ]")
	}
	return strings.TrimSpace(name), nil
}

// Such a semicolon would begin a comment, and the endpoints behind it would be lost.
var semicolonBeforeAddress = regexp.MustCompile(`^[^#]*;[^#]*:[/0-9]`)

func (cfg *Config) applyLine(line, dir string) error {
	name, value, found := strings.Cut(line, "=")
	if !found {
		return errors.New("a setting must be NAME = VALUE")
	}
	name = strings.TrimSpace(name)
	if name == "endpoint" && semicolonBeforeAddress.MatchString(value) {
		return errors.New("endpoints must be separated by commas")
	}
	value, err := unquote(value)
	if err != nil {
		return err
	}
	return cfg.set(name, value, dir)
}

// readText returns the content of a text file, without a byte-order mark.
func readText(path string) (string, error) {
	content, err := os.ReadFile(path)
	if err != nil {
		return "", err
	}
	text := string(content)
	hasUTF16Mark := strings.HasPrefix(text, "\xff\xfe") || strings.HasPrefix(text, "\xfe\xff")
	if hasUTF16Mark || utf16Start.MatchString(text) {
		return "", fmt.Errorf("%s is saved as UTF-16: save it as UTF-8", path)
	}
	return strings.TrimPrefix(text, "\ufeff"), nil
}

// readLines returns the lines of a text file, without blanks at their ends.
func readLines(path string) ([]string, error) {
	text, err := readText(path)
	if err != nil {
		return nil, err
	}
	if strings.Contains(text, "\x00") {
		return nil, fmt.Errorf("%s contains a NUL byte: it is not a text file", path)
	}
	lines := lineEnd.Split(text, -1)
	for i := range lines {
		lines[i] = strings.TrimSpace(lines[i])
	}
	return lines, nil
}

var (
	utf16Start     = regexp.MustCompile(`^(\x00[^\x00]|[^\x00]\x00)`)
	lineEnd        = regexp.MustCompile(`\r*\n|\r`)
	quotedValue    = regexp.MustCompile(`^(?:"((?:[^"\\]|\\.)*)"|'([^']*)')\s*(.*)`)
	valueComment   = regexp.MustCompile(`(^|\s+)[#;].*`)
	headerPrefix   = regexp.MustCompile(`(?i)^(authorization:\s*)?(bearer\s+)?`)
	visibleASCII   = regexp.MustCompile(`^[!-~]+$`)
	pemCertificate = regexp.MustCompile(`-----BEGIN (?:X509 )?CERTIFICATE-----([^-]*)-----END `)
)

// unquote removes the quotes of a value and the comment behind it.
func unquote(value string) (string, error) {
	value = strings.TrimSpace(value)
	if strings.IndexAny(value, `"'`) != 0 {
		return valueComment.ReplaceAllString(value, ""), nil
	}
	parts := quotedValue.FindStringSubmatch(value)
	if parts == nil {
		return "", errors.New("the closing quote is missing")
	}
	inDouble, inSingle, rest := parts[1], parts[2], parts[3]
	if valueComment.ReplaceAllString(rest, "") != "" {
		return "", errors.New("there is text after the closing quote")
	}
	return strings.NewReplacer(`\"`, `"`, `\\`, `\`).Replace(inDouble) + inSingle, nil
}

// readToken returns the token in the first line of a file that is neither empty nor a comment.
func readToken(path string) (string, error) {
	lines, err := readLines(path)
	if err != nil {
		return "", err
	}
	for _, line := range lines {
		if line == "" || line[0] == '#' {
			continue
		}
		token, err := unquote(headerPrefix.ReplaceAllString(line, ""))
		if err == nil && visibleASCII.MatchString(token) {
			return token, nil
		}
		break
	}
	return "", fmt.Errorf("%s does not contain exactly one token", path)
}

// readCA returns the certificates of a PEM file, which has at least one. Unlike encoding/pem, it
// also finds those that do not begin a line, as after the concatenation of files.
func readCA(path string) (*x509.CertPool, error) {
	text, err := readText(path)
	if err != nil {
		return nil, err
	}
	pool, count := x509.NewCertPool(), 0
	for _, block := range pemCertificate.FindAllStringSubmatch(text, -1) {
		der, err := base64.StdEncoding.DecodeString(strings.Join(strings.Fields(block[1]), ""))
		if err != nil {
			continue
		}
		// Bundles of systems have certificates that crypto/x509 does not support.
		if certificate, err := x509.ParseCertificate(der); err == nil {
			pool.AddCert(certificate)
			count++
		}
	}
	if count == 0 {
		return nil, fmt.Errorf("%s contains no certificate", path)
	}
	return pool, nil
}
