package callsign

import "net/http"

// levelCheckedRoutes are those whose 503 "upgrade_in_progress" ends a call. For other routes, a replica
// may also send it after a restart, until it knows the level of its cluster. So those are retried.
var levelCheckedRoutes = map[string]bool{"/api/locks": true, "/api/values": true, "/api/singletons/report": true}

// missingFeature returns the refusal for a response which says that a replica or its cluster lacks a
// feature, or else nil. It counts only if no other replica decides the request in the same round.
func missingFeature(path, code string) error {
	switch {
	case code == "route_not_found":
		return replicaTooOld()
	case code == "upgrade_in_progress" && levelCheckedRoutes[path]:
		return upgradeRefusal("this request requires that all replicas run a newer release")
	}
	return nil
}

func replicaTooOld() error { return upgradeRefusal("all replicas need release 0.11.0 or later") }

func upgradeRefusal(message string) error {
	return &RefusedError{Status: http.StatusServiceUnavailable, Code: "upgrade_in_progress", Message: message}
}
