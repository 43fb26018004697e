package callsign

import (
	"bytes"
	"encoding/json"
	"net/http"
	"reflect"
	"strings"
	"testing"
)

// readRawLookup overwrites the body afterwards, as its next user would.
func readRawLookup(body string) (r lookupResponse, isValid bool) {
	a := &attempt{status: http.StatusOK, header: http.Header{"Content-Type": {rawPageType}}, body: []byte(body)}
	isValid = r.read(a)
	for i := range a.body {
		a.body[i] = '!'
	}
	return r, isValid
}

// rawLookupByJSON is the reference for readRawLookup.
func rawLookupByJSON(body string) (r lookupResponse, isValid bool) {
	line, rest, hasLine := strings.Cut(body, "\n")
	if !hasLine || json.Unmarshal([]byte(line), &r) != nil {
		return r, false
	}
	for _, v := range r.Values {
		if v == nil {
			continue
		}
		if v.Size < 0 || v.Size > len(rest) {
			return r, false
		}
		v.Data = []byte(rest[:v.Size])
		rest = rest[v.Size:]
	}
	return r, rest == ""
}

// FuzzRawLookup takes its input as a response.
func FuzzRawLookup(f *testing.F) {
	f.Add(`{"revision":5,"values":[null,{"key":"a","env_id":1,"revision":5,"size":2},{"key":"e","size":0}]}` + "\n\n\xff")
	f.Add(`{"revision":5,"entries":[null,{"name":"a","revision":5,"node":{"address":"h:1"}}]}` + "\n")
	f.Add(`{"values":[{"size":1,"value":"YQ=="}],"values":[null,{"size":1}]}` + "\nb")
	for _, value := range oddValues {
		f.Add(`{"revision":1,"values":[{"key":"a","size":` + value + "}]}\na")
		f.Add(`{"revision":1,"values":[` + value + "]}\n")
	}
	f.Fuzz(func(t *testing.T, body string) {
		compareAs[lookupResponse](t, body)
		got, isValid := readRawLookup(body)
		want, shouldBeValid := rawLookupByJSON(body)
		if isValid != shouldBeValid || (isValid && !reflect.DeepEqual(got, want)) {
			t.Fatalf("%q:\n got %+v, %v\nwant %+v, %v", body, got, isValid, want, shouldBeValid)
		}
	})
}

// FuzzLookupFormats takes its input as values between commas, of which "-" is absent.
func FuzzLookupFormats(f *testing.F) {
	for _, seed := range []string{"", "-", "a,-,,\n,\x00\xff{}", "null\n,-"} {
		f.Add([]byte(seed))
	}
	f.Fuzz(func(t *testing.T, input []byte) {
		plain, raw := encodeLookup(bytes.Split(input, []byte{','}))
		var want lookupResponse
		if err := json.Unmarshal(plain, &want); err != nil {
			t.Fatal(err)
		}
		got, isValid := readRawLookup(raw)
		if !isValid || !reflect.DeepEqual(got, want) {
			t.Fatalf("%q differs from %s", raw, plain)
		}
		for _, v := range got.Values {
			if v != nil && cap(v.Data) != len(v.Data) {
				t.Fatalf("%q: a value has more memory than its own", raw)
			}
		}
		for cut := 1; cut <= len(raw); cut += 1 + cut/8 {
			if _, isValid := readRawLookup(raw[:len(raw)-cut]); isValid {
				t.Fatalf("%q counts without its last %d bytes", raw, cut)
			}
		}
		if _, isValid := readRawLookup(raw + "\n"); isValid {
			t.Fatalf("%q counts with another byte", raw)
		}
	})
}

// encodeLookup returns a response in both formats.
func encodeLookup(values [][]byte) (plain []byte, raw string) {
	whole, heads := make([]object, len(values)), make([]object, len(values))
	var contents []byte
	for i, data := range values {
		if string(data) == "-" {
			continue
		}
		key := decimal(uint64(i))
		heads[i] = object{"key": key, "revision": 1, "size": len(data)}
		whole[i] = object{"key": key, "revision": 1, "size": len(data), "value": append([]byte{}, data...)}
		contents = append(contents, data...)
	}
	plain, _ = json.Marshal(object{"revision": 1, "values": whole})
	line, _ := json.Marshal(object{"revision": 1, "values": heads})
	return plain, string(line) + "\n" + string(contents)
}
