package callsign

import (
	"os"
	"strconv"
	"strings"
	"unicode/utf8"
)

const (
	// parentAttribute names the lock that the process has inherited from "callsign run".
	parentAttribute = "callsign.parent"
	parentBytesMax  = 256 // the limit on the value of an attribute
)

// inheritedLock returns the value of parentAttribute, or "" if a variable is missing or invalid.
// The replicas decide whether it makes the candidate part of a job.
func inheritedLock() string {
	envID, token, name := os.Getenv("CALLSIGN_LOCK_ENV"), os.Getenv("CALLSIGN_REVISION"), os.Getenv("CALLSIGN_LOCK")
	if !isDecimal(envID) || !isDecimal(token) || name == "" || !utf8.ValidString(name) {
		return ""
	}
	parent := envID + ":" + token + ":" + name
	return strings.ToValidUTF8(parent[:min(len(parent), parentBytesMax)], "")
}

func isDecimal(text string) bool {
	number, err := strconv.ParseUint(text, 10, 64)
	return err == nil && decimal(number) == text
}
