package main

import (
	"errors"
	"fmt"
	"net/http"
	"strings"

	"callsign.example/callsign"
)

// lookUp responds to GET /NAME with the address of the holder.
func lookUp(client *callsign.Client) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		name := strings.TrimPrefix(r.URL.Path, "/")
		entry, err := client.Get(r.Context(), name, callsign.WithAddress())
		switch {
		case errors.Is(err, callsign.ErrNotFound):
			http.Error(w, "not registered", http.StatusNotFound)
		case err != nil:
			http.Error(w, err.Error(), http.StatusServiceUnavailable)
		default:
			w.Header().Set("Content-Type", "text/plain")
			fmt.Fprintln(w, entry.Address)
		}
	}
}
