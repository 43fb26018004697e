package callsign

import (
	"encoding/json"
	"net"
	"net/netip"
	"regexp"
	"strconv"
	"strings"
)

const membersMax = 15

var (
	versionForm = regexp.MustCompile(`^[[:xdigit:]]{16}$`)
	clusterForm = regexp.MustCompile(`^[[:xdigit:]]{1,64}$`)
	addressForm = regexp.MustCompile(`^(\[[[:xdigit:]:.]+\]|[-.\w]+):0*[1-9]\d*$`)
)

// memberList is the content of the header Callsign-Members, or of the event "members".
type memberList struct {
	Version   string   `json:"version"`
	Cluster   string   `json:"cluster"`
	Addresses []string `json:"addresses"`
	Self      string   `json:"self"`
	Local     string   `json:"local"`
}

// parseMemberList returns a list with canonical addresses, or nil if it is malformed.
func parseMemberList(text string) *memberList {
	var list memberList
	if err := json.Unmarshal([]byte(text), &list); err != nil {
		return nil
	}
	if !versionForm.MatchString(list.Version) || !clusterForm.MatchString(list.Cluster) {
		return nil
	}
	if len(list.Addresses) == 0 || len(list.Addresses) > membersMax {
		return nil
	}
	for i, address := range list.Addresses {
		if !addressForm.MatchString(address) || !isEndpoint(address) {
			return nil
		}
		list.Addresses[i] = canonicalAddress(address)
	}
	list.Self = canonicalAddress(list.Self)
	list.Local = canonicalAddress(list.Local)
	return &list
}

// canonicalAddress returns the same string for all spellings of a host and port.
func canonicalAddress(address string) string {
	host, port, err := net.SplitHostPort(address)
	if err != nil {
		return address
	}
	if ip, err := netip.ParseAddr(host); err == nil {
		host = ip.Unmap().String()
	}
	if number, err := strconv.Atoi(port); err == nil {
		port = strconv.Itoa(number)
	}
	return net.JoinHostPort(strings.ToLower(host), port)
}
