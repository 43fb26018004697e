package callsign_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net/http"
	"path/filepath"
	"reflect"
	"strings"
	"sync"
	"testing"

	"callsign.example/callsign"
	"callsign.example/callsign/callsigntest"
)

func TestValuesInPages(t *testing.T) {
	t.Parallel()
	c, ctx := callsigntest.Start(t, callsigntest.Replicas(1)).Client(), testContext(t)
	ok(c.SetValue(ctx, "a", []byte("one")))(t)
	ok(c.SetValue(ctx, "b", []byte("two")))(t)

	page := ok(c.ListValuesPage(ctx, "", callsign.PageOptions{Limit: 1, KeysOnly: true}))(t)
	if len(page.Values) != 1 || page.Values[0].Data != nil || page.Values[0].Size != 3 {
		t.Fatalf("first page: %+v", page)
	}
	page = ok(c.ListValuesPage(ctx, "", callsign.PageOptions{Cursor: page.Next}))(t)
	if string(page.Values[0].Data) != "two" || page.Next != "" {
		t.Fatalf("last page: %+v", page)
	}
}

func TestValuesWithConditions(t *testing.T) {
	t.Parallel()
	box, ctx := callsigntest.Start(t, callsigntest.Replicas(1)), testContext(t)
	c, key := box.Client(), "../a b//%41?"
	full := bytes.Repeat([]byte{0, 255}, callsign.ValueSizeMax/2)

	result(c.GetValue(ctx, key))(t, "not_found")
	box.LoseResponse()
	first := ok(c.SetValue(ctx, key, full, callsign.IfAbsent()))(t)
	if v := ok(c.GetValue(ctx, key))(t); !bytes.Equal(v.Data, full) || v.Revision != first {
		t.Fatal(len(v.Data), v.Revision)
	}
	result(c.SetValue(ctx, key, append(full, 0)))(t, "refused body_too_large")
	result(c.SetValue(ctx, key, nil, callsign.IfAbsent()))(t, "refused value_exists")
	result(c.SetValue(ctx, key, nil, callsign.IfOwner(1, 1)))(t, "refused bad_request")
	second := ok(c.SetValue(ctx, key, nil, callsign.IfRevision(first)))(t)
	result(nil, c.RemoveValue(ctx, key, callsign.IfRevision(first)))(t, "refused precondition_failed")
	result(nil, c.RemoveValue(ctx, key, callsign.IfRevision(second)))(t, "ok")
	result(nil, c.RemoveValue(ctx, key))(t, "not_found")

	var last uint64
	for i := range 40 { // two pages
		last = ok(c.SetValue(ctx, fmt.Sprint("page/", i), full))(t)
	}
	values, revision, err := c.ListValues(ctx, "page/")
	if err != nil || len(values) != 40 || revision != last || !bytes.Equal(values[39].Data, full) {
		t.Fatal(len(values), revision, err)
	}
}

func TestAFormerHolderCannotWrite(t *testing.T) {
	t.Parallel()
	c, ctx := callsigntest.Start(t, callsigntest.Replicas(1)).Client(), testContext(t)
	lock := ok(newSession(t, c, long).Lock(ctx, "job"))(t)
	ok(lock.SetValue(ctx, "job", []byte("first")))(t)
	result(nil, lock.Release(ctx))(t, "ok")

	err := c.Lead(ctx, "job", callsign.LeadOptions{TTL: long.TTL}, func(work context.Context, _ uint64) error {
		ok(callsign.Leadership(work).SetValue(work, "job", []byte("second")))(t)
		result(lock.SetValue(ctx, "job", nil))(t, "refused lock_not_held")
		if _, err := c.Commit(ctx, lock.GuardOp(), callsign.RemoveValueOp("job")); !errors.Is(err, callsign.ErrLockNotHeld) {
			t.Error(err)
		}
		ok(c.Remove(ctx, "job"))(t)
		return callsign.Leadership(work).RemoveValue(ctx, "job")
	})
	if !errors.Is(err, callsign.ErrLeadershipLost) || !errors.Is(err, callsign.ErrLockNotHeld) {
		t.Fatal(err)
	}
	if v := ok(c.GetValue(ctx, "job"))(t); string(v.Data) != "second" {
		t.Fatal(v)
	}
}

func TestWatchWithValues(t *testing.T) {
	t.Parallel()
	box, ctx := callsigntest.Start(t, callsigntest.Replicas(1)), testContext(t)
	c, backup := box.Client(), filepath.Join(t.TempDir(), "backup")
	ok(c.SetValue(ctx, "a", []byte("old")))(t)
	command(t, box, "snapshot", "save", backup)
	events := make(chan string, 100)
	background(t, func(ctx context.Context) error {
		return c.WatchWith(ctx, "", callsign.WatchOptions{WithValues: true}, func(e callsign.NodeEvent) {
			if e.Kind != callsign.EventDisconnected && e.Kind != callsign.EventReconnected {
				events <- fmt.Sprintf("%s %s%s=%s %t", e.Kind, e.Name, e.Value.Key, e.Value.Data, e.More)
			}
		})
	})
	expect := func(wanted ...string) {
		t.Helper()
		for _, want := range wanted {
			if got := receive(t, want, events); got != want {
				t.Fatalf("got %q, want %q", got, want)
			}
		}
	}
	expect("set a=old true", "synced = false")

	done := ok(c.Commit(ctx, callsign.SetValueOp("b", nil), callsign.PutOp("b", 1, 1),
		callsign.RemoveValueOp("a"), callsign.CheckValueOp("c", callsign.IfAbsent())))(t)
	if got := fmt.Sprint(done.Revision, done.Revisions); got != "2 [2 2 1 0]" {
		t.Fatal(got)
	}
	expect("set b= true", "put b= true", "unset a= false")
	command(t, box, "snapshot", "restore", "--replace", backup)
	expect("remove b= true", "set a=old true", "unset b= true", "synced = false")
}

func TestListWithNodes(t *testing.T) {
	t.Parallel()
	c, ctx := callsigntest.Start(t, callsigntest.Replicas(1)).Client(), testContext(t)
	opts := callsign.SessionOptions{TTL: long.TTL, Address: "host:1", Attributes: map[string]string{"zone": "a"}}
	ok(newSession(t, c, opts).Put(ctx, "worker", 1))(t)
	list := ok(c.ListWithNodes(ctx, "w"))(t)
	if len(list) != 1 || list[0].Address != "host:1" || list[0].Attributes["zone"] != "a" {
		t.Fatal(list)
	}
}

func TestConcurrentReadsGetTheirOwnValues(t *testing.T) {
	t.Parallel()
	c, ctx := callsigntest.Start(t, callsigntest.Replicas(1)).Client(), testContext(t)
	const stored = 32 // they do not fit into one response
	data := func(i int) []byte { return bytes.Repeat([]byte{byte(i)}, i<<10) }
	for i := range stored {
		ok(c.SetValue(ctx, fmt.Sprint(i), data(i)))(t)
	}
	var readers sync.WaitGroup
	for n := range 10 * stored {
		readers.Add(1)
		go func(i int) {
			defer readers.Done()
			v, err := c.GetValue(ctx, fmt.Sprint(i))
			if i >= stored && errors.Is(err, callsign.ErrNotFound) {
				return
			}
			if err != nil || !bytes.Equal(v.Data, data(i)) {
				t.Errorf("key %d: %d bytes, %v", i, len(v.Data), err)
			}
		}(n % (2 * stored))
	}
	readers.Wait()
}

func TestPagesOfValuesInBothFormats(t *testing.T) {
	t.Parallel()
	box, ctx := callsigntest.Start(t, callsigntest.Replicas(1)), testContext(t)
	var want []callsign.Value
	for i, data := range []string{"", "\n", "\x00\xff{\n", `"env_id":1`, ""} {
		key := fmt.Sprint("a\n", i)
		revision := ok(box.Client().SetValue(ctx, key, []byte(data)))(t)
		want = append(want, callsign.Value{Key: key, Data: []byte(data), Revision: revision})
	}
	for _, wantedType := range []string{"application/vnd.callsign.values", "application/json"} {
		proxy := proxyTo(t, box.Endpoints[0])
		proxy.ModifyResponse = func(resp *http.Response) error {
			if got := resp.Header.Get("Content-Type"); got != wantedType {
				t.Error(got)
			}
			return nil
		}
		c := clientOf(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if wantedType == "application/json" {
				r.Header.Del("Accept") // as a proxy may
			}
			proxy.ServeHTTP(w, r)
		}))
		if got, _, err := c.ListValues(ctx, ""); err != nil || !reflect.DeepEqual(got, want) {
			t.Fatal(wantedType, got, err)
		}
	}
}

func TestDamagedRawPageIsNoResult(t *testing.T) {
	t.Parallel()
	const line = `{"values":[{"key":"a","revision":1,"size":2}],"revision":1}`
	for _, body := range []string{"", line, line + "\na", line + "\nabc", strings.Replace(line, "2", "-1", 1) + "\n"} {
		c := clientOf(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			w.Header().Set("Content-Type", "application/vnd.callsign.values")
			reply(200, body)(w, r)
		}))
		result(c.ListValuesPage(testContext(t), "", callsign.PageOptions{}))(t, "unavailable")
	}
}
