package callsign

import "net/http"

// missingFeature returns the refusal for a response which says that a replica lacks a route, or else
// nil. It counts only if no other replica decides the request in the same round. A replica's own 503
// "upgrade_in_progress" is retried like any other, because a new cluster sends it for a moment.
func missingFeature(code string) error {
	if code == "route_not_found" {
		return replicaTooOld()
	}
	return nil
}

func replicaTooOld() error {
	return &RefusedError{
		Status: http.StatusServiceUnavailable, Code: "upgrade_in_progress",
		Message: "all replicas need release 0.12.0 or later",
	}
}
