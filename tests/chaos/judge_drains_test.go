package main

import "testing"

func startedOn(host string, token uint64, from int64) *turn {
	return &turn{Name: drainedName, Host: host, Token: token, span: span{from * tenth, (from + 1) * tenth}}
}

func TestDrains(t *testing.T) {
	for _, c := range []struct {
		name   string
		turn   *turn
		lasted bool
		found  string
	}{
		{"a start on the drained host", startedOn("a", 6, 15), true, "1 drain"},
		{"a start on another host", startedOn("b", 6, 15), true, "nothing"},
		{"a grant before the drain", startedOn("a", 5, 15), true, "nothing"},
		{"a start after the request to end it", startedOn("a", 6, 21), true, "nothing"},
		{"a drain that may have expired", startedOn("a", 6, 15), false, "nothing"},
	} {
		d := &drain{Host: "a", Revision: 5, span: span{10 * tenth, 20 * tenth}, Lasted: c.lasted}
		a, v := &applications{Turns: []*turn{c.turn}, Drains: []*drain{d}}, &verdict{}
		if a.judgeDrains(v); v.counted() != c.found {
			t.Errorf("%s: found %s, want %s", c.name, v.counted(), c.found)
		}
	}
}

func TestDrainsKeepTheMajority(t *testing.T) {
	for _, c := range []struct {
		name   string
		second drain
		lasted bool
		found  string
	}{
		{"another host", drain{Host: "host-b", span: span{15 * tenth, forever}}, true, "1 drain"},
		{"the same host", drain{Host: "host-a", span: span{15 * tenth, forever}}, true, "nothing"},
		{"by force", drain{Host: "host-b", span: span{15 * tenth, forever}, Forced: true}, true, "nothing"},
		{"after the first", drain{Host: "host-b", span: span{21 * tenth, forever}}, true, "nothing"},
		{"the first may have expired", drain{Host: "host-b", span: span{15 * tenth, forever}}, false, "nothing"},
	} {
		first := &drain{Host: "host-a", Revision: 5, span: span{10 * tenth, 20 * tenth}, Lasted: c.lasted}
		c.second.Revision = 6
		a, v := &applications{Replicas: 3, Drains: []*drain{first, &c.second}}, &verdict{}
		if a.judgeDrains(v); v.counted() != c.found {
			t.Errorf("%s: found %s, want %s", c.name, v.counted(), c.found)
		}
	}
}
