package main

import (
	"bytes"
	"encoding/json"
	"fmt"
	"net/http"
	"strconv"
	"strings"
)

// Requests for Consul's keys, and their responses.

const largeValueMin = 32<<10 + 1 // a gateway stores such a value in parts

// folderKeys are the keys of each folder, in order. keyPrefixes select 4, 3 and 2 of them.
var (
	folderKeys  = [...]string{"a", "b", "b/1", "b/2"}
	keyPrefixes = []string{"", "", "b", "b/"}
)

// keyValue stands for the bytes of one write. The zero value means that a key is absent.
type keyValue struct {
	ID   uint64
	Size int
}

func (v keyValue) bytes() []byte {
	var all []byte
	for len(all) < v.Size {
		all = fmt.Appendf(all, "%d %d ", v.ID, len(all))
	}
	return all[:v.Size]
}

func parseKeyValue(all []byte) (keyValue, error) {
	first, _, _ := bytes.Cut(all, []byte(" "))
	id, err := strconv.ParseUint(string(first), 10, 64)
	v := keyValue{id, len(all)}
	if err != nil || !bytes.Equal(all, v.bytes()) {
		return v, fmt.Errorf("no client wrote these %d bytes: %.40q", len(all), all)
	}
	return v, nil
}

// keyEntry is a key as a response shows it. The result of a write or a check has no value.
type keyEntry struct {
	Key       string // within its folder
	Value     keyValue
	Flags     uint64
	LockIndex uint64
	Session   string
}

// keyVersion is the ModifyIndex that a read has shown for a value.
type keyVersion struct {
	Value keyValue
	Index uint64
}

// keyOp is an operation with one of the verbs of /v1/txn.
type keyOp struct {
	Verb    string
	Key     string // or prefix, within the folder
	Value   keyValue
	Flags   uint64
	Session string
	Seen    keyVersion // for the verbs with an index
}

// keyCall is one request with its response. It concerns one folder.
type keyCall struct {
	Client  int
	Gateway string
	Folder  string
	IsTxn   bool // otherwise its one operation goes to /v1/kv
	Ops     []keyOp
	span

	Outcome outcome
	Failure string // why it is not decided
	Applied bool   // otherwise false, 404 or 409
	Results []keyEntry
	indexes []uint64 // of the results
}

type consulPair struct {
	Key, Session                  string
	Value                         []byte
	Flags, LockIndex, ModifyIndex uint64
}

func (c *keyCall) onlyReads() bool {
	for _, o := range c.Ops {
		if !strings.HasPrefix(o.Verb, "get") && !strings.HasPrefix(o.Verb, "check") {
			return false
		}
	}
	return true
}

func (c *keyCall) txnRequest() *request {
	var ops []any
	for _, o := range c.Ops {
		ops = append(ops, map[string]any{"KV": map[string]any{"Verb": o.Verb, "Key": c.Folder + o.Key,
			"Value": o.Value.bytes(), "Flags": o.Flags, "Session": o.Session, "Index": o.Seen.Index}})
	}
	body, _ := json.Marshal(ops)
	return &request{method: "PUT", target: "/v1/txn", body: body}
}

func (c *keyCall) request() *request {
	if c.IsTxn {
		return c.txnRequest()
	}
	o := c.Ops[0]
	path := "/v1/kv/" + c.Folder + o.Key
	query := fmt.Sprint("?flags=", o.Flags)
	switch o.Verb {
	case "get":
		return &request{method: "GET", target: path}
	case "delete":
		return &request{method: "DELETE", target: path}
	case "delete-cas":
		return &request{method: "DELETE", target: fmt.Sprint(path, "?cas=", o.Seen.Index)}
	case "cas":
		query += fmt.Sprint("&cas=", o.Seen.Index)
	case "lock":
		query += "&acquire=" + o.Session
	case "unlock":
		query += "&release=" + o.Session
	}
	return &request{method: "PUT", target: path + query, body: o.Value.bytes()}
}

// takeResponse returns an error for a response that a gateway must never give.
func (c *keyCall) takeResponse(a *answer) error {
	isGet := !c.IsTxn && c.onlyReads()
	switch {
	case a.status == http.StatusInternalServerError:
		c.Failure = string(a.body)
		return nil
	case a.status == http.StatusConflict && c.IsTxn:
	case a.status == http.StatusNotFound && isGet:
	case a.status == http.StatusOK:
		if err := c.takeBody(a.body); err != nil {
			return err
		}
	default:
		return fmt.Errorf("status %d: %.200s", a.status, a.body)
	}
	c.Outcome = decided
	return nil
}

func (c *keyCall) takeBody(body []byte) error {
	var pairs []consulPair
	switch {
	case c.IsTxn:
		var txn struct{ Results []struct{ KV consulPair } }
		if err := json.Unmarshal(body, &txn); err != nil {
			return err
		}
		for _, result := range txn.Results {
			pairs = append(pairs, result.KV)
		}
	case c.onlyReads():
		if err := json.Unmarshal(body, &pairs); err != nil {
			return err
		}
	default:
		return json.Unmarshal(body, &c.Applied)
	}
	for _, p := range pairs {
		entry := keyEntry{Key: strings.TrimPrefix(p.Key, c.Folder), Flags: p.Flags,
			LockIndex: p.LockIndex, Session: p.Session}
		if p.Value != nil {
			var err error
			if entry.Value, err = parseKeyValue(p.Value); err != nil {
				return err
			}
		}
		c.Results = append(c.Results, entry)
		c.indexes = append(c.indexes, p.ModifyIndex)
	}
	c.Applied = true
	return nil
}
