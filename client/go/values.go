package callsign

import (
	"bytes"
	"context"
	"net/http"
	"strconv"
	"strings"
)

// ValueSizeMax is the largest size of a value, in bytes.
const ValueSizeMax = 32 << 10

const (
	valueType = "application/octet-stream"
	// rawPageType is a page as a line of JSON, followed by the bytes of its values.
	rawPageType = "application/vnd.callsign.values"
	// rawOrJSON is the Accept of requests for several values.
	rawOrJSON = rawPageType + ", application/json"
)

// Value is a small piece of state under a key. Keys are separate from names. A value has no holder,
// and stays until it is removed.
type Value struct {
	Key  string `json:"key"`
	Data []byte `json:"value"`
	// Revision is that of the last write, for [IfRevision].
	Revision uint64 `json:"revision"`
}

// GetValue returns the value of a key, or [ErrNotFound]. It accepts [Stale]. Concurrent calls share
// requests.
func (c *Client) GetValue(ctx context.Context, key string, opts ...ReadOption) (Value, error) {
	if err := checkName(key); err != nil {
		return Value{}, err
	}
	alone := func(ctx context.Context) (Value, error) { return c.getValue(ctx, key, opts) }
	return reading[Value]{ofValues: true, alone: alone, result: (*sharedLookup).value}.do(ctx, c, key, opts)
}

func mediaType(header http.Header) string {
	name, _, _ := strings.Cut(header.Get("Content-Type"), ";")
	return name
}

// valueRevision returns the revision of a value, or 0 if the body is not its plain bytes.
func valueRevision(header http.Header) uint64 {
	if mediaType(header) != valueType {
		return 0
	}
	if coding := header.Get("Content-Encoding"); coding != "" && coding != "identity" {
		return 0
	}
	// A proxy may turn "7" into W/"7" or "7-gzip".
	digits, _, _ := strings.Cut(strings.Trim(header.Get("Etag"), `W/"`), "-")
	revision, err := strconv.ParseUint(digits, 10, 64)
	if err != nil {
		return 0
	}
	return revision
}

func (c *Client) getValue(ctx context.Context, key string, opts []ReadOption) (Value, error) {
	var revision uint64
	accept := func(a *attempt) bool {
		revision = valueRevision(a.header)
		return a.status == http.StatusOK && revision != 0
	}
	a, err := c.t.do(ctx, &request{
		method: http.MethodGet, path: "/api/values", query: withOptions(c.query("key", key), opts),
		accept: accept,
	})
	if err != nil {
		return Value{}, err
	}
	return Value{Key: key, Data: a.body, Revision: revision}, nil
}

// SetValue stores up to [ValueSizeMax] bytes, and returns their revision. It accepts [IfAbsent] and
// [IfRevision]. The holder of a lock uses [Guard.SetValue] instead. Concurrent calls share requests,
// so different keys may get the same revision.
func (c *Client) SetValue(ctx context.Context, key string, data []byte, conds ...Condition) (uint64, error) {
	op := SetValueOp(key, data, conds...)
	alone := func(ctx context.Context) (uint64, error) { return c.changeValue(ctx, op, Op{}) }
	return c.newSharable(op, alone).do(ctx)
}

// RemoveValue removes a value, or returns [ErrNotFound]. It accepts [IfRevision].
func (c *Client) RemoveValue(ctx context.Context, key string, conds ...Condition) error {
	_, err := c.changeValue(ctx, RemoveValueOp(key, conds...), Op{})
	return err
}

// changeValue sends one operation. guard is empty unless it is guarded.
func (c *Client) changeValue(ctx context.Context, op, guard Op) (uint64, error) {
	fields, err := op.fields()
	if err != nil {
		return 0, err
	}
	var v Value
	accept := into(&v, func() bool { return v.Key == op.name && v.Revision != 0 })
	r := newWrite(http.MethodDelete, "/api/values", c.query(), nil, accept)
	r.query.Set("key", op.name)
	if op.kind == "set" {
		r.method, r.body, r.isRaw = http.MethodPut, op.data, true
	}
	r.header = map[string]string{}
	if revision, ok := fields["if_revision"].(uint64); ok {
		r.header["If-Match"] = `"` + decimal(revision) + `"`
	}
	if fields["if_absent"] != nil {
		r.header["If-None-Match"] = "*"
	}
	if guard.kind != "" {
		r.query.Set("lock", guard.name)
		r.query.Set("token", decimal(guard.token))
		r.guardedIn = guard.guardedIn
	}
	if _, err := c.t.change(ctx, r); err != nil {
		return 0, err
	}
	return v.Revision, nil
}

// ListValues returns the values whose keys begin with prefix, in byte order. It accepts [Stale].
//
// It reads pages of up to 1000 values and 1 MiB. revision is the one that all pages reflect, or 0 if
// they differ. A watch with [WatchOptions].WithValues reads any amount at one revision.
func (c *Client) ListValues(ctx context.Context, prefix string, opts ...ReadOption) (values []Value, revision uint64, _ error) {
	var at PageOptions
	var pages [][]ListedValue
	beganIn := c.t.era()
	for {
		page, err := c.ListValuesPage(ctx, prefix, at, opts...)
		if err != nil {
			return nil, 0, err
		}
		if beganIn.isOver.Load() { // the pages may be of two clusters
			return c.ListValues(ctx, prefix, opts...)
		}
		pages = append(pages, page.Values)
		if at.Cursor == "" {
			revision = page.Revision
		} else if page.Revision != revision {
			revision = 0
		}
		if page.Next == "" {
			values = joinPages(pages, func(listed *ListedValue) Value { return listed.Value })
			return values, revision, nil
		}
		at.Cursor = page.Next
	}
}

// PageOptions selects a page of [Client.ListValuesPage].
type PageOptions struct {
	Cursor   string // Next of the previous page; empty for the first one
	Limit    int    // 1 to 1000 values; 0 means 1000
	KeysOnly bool   // leaves Data nil
}

// ListedValue is a value with its size in bytes, which is also known with KeysOnly.
type ListedValue struct {
	Value
	Size int `json:"size"`
}

// ValuePage has up to 1 MiB of values at one revision.
type ValuePage struct {
	Values   []ListedValue `json:"values"`
	Revision uint64        `json:"revision"`
	Next     string        `json:"next"` // empty on the last page
}

// ListValuesPage returns one page of [Client.ListValues]. It accepts [Stale].
func (c *Client) ListValuesPage(ctx context.Context, prefix string, at PageOptions, opts ...ReadOption) (ValuePage, error) {
	q := withOptions(c.query("prefix", prefix, "limit", "1000"), opts)
	if at.Cursor != "" {
		q.Set("cursor", at.Cursor)
	}
	if at.Limit != 0 {
		q.Set("limit", strconv.Itoa(at.Limit))
	}
	if at.KeysOnly {
		q.Set("keys_only", "true")
	}
	var page ValuePage
	accept := func(a *attempt) bool { return page.read(a) && (page.Next == "" || page.Next != at.Cursor) }
	r := &request{method: http.MethodGet, path: "/api/values", query: q, accept: accept}
	r.header = map[string]string{"Accept": rawOrJSON}
	a, err := c.t.do(ctx, r)
	if err != nil {
		return ValuePage{}, err
	}
	recycleBody(a.body)
	return page, nil
}

// read decodes a response in either format. It is JSON if a proxy has removed the Accept header.
func (p *ValuePage) read(a *attempt) bool {
	if a.status/100 != 2 {
		return false
	}
	if mediaType(a.header) != rawPageType {
		return decode(a.body, p) == nil && p.Values != nil
	}
	line, rest, hasLine := bytes.Cut(a.body, []byte{'\n'})
	if !hasLine || decode(line, p) != nil || p.Values == nil {
		return false
	}
	for i := range p.Values {
		if !p.Values[i].takeData(&rest) {
			return false
		}
	}
	return len(rest) == 0
}

// takeData moves the bytes of v out of the rest of a raw response. It copies them, so a value shares
// no memory with another one, and does not keep the response alive.
func (v *ListedValue) takeData(rest *[]byte) bool {
	if v.Size < 0 || v.Size > len(*rest) {
		return false
	}
	source := (*rest)[:v.Size]
	data := make([]byte, len(source))
	copy(data, source)
	v.Data = data
	*rest = (*rest)[v.Size:]
	return true
}
