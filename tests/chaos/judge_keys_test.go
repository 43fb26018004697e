package main

import "testing"

func TestKeys(t *testing.T) {
	type calls = []*keyCall
	one, two := keyValue{1, 32}, keyValue{2, 32}
	setA, setB := keyOp{Verb: "set", Key: "a", Value: one}, keyOp{Verb: "set", Key: "b", Value: two}
	a, b := keyEntry{Key: "a", Value: one}, keyEntry{Key: "b", Value: two}
	write := func(at int64, o keyOp, applied bool) *keyCall {
		return &keyCall{span: span{at, at + 1}, Ops: []keyOp{o}, Outcome: decided, Applied: applied}
	}
	tree := func(at int64, results ...keyEntry) *keyCall {
		c := write(at, keyOp{Verb: "get-tree"}, true)
		c.IsTxn, c.Results = true, results
		return c
	}
	publish := func(o keyOp) *keyCall {
		c := tree(0, keyEntry{Key: o.Key})
		c.Ops = []keyOp{{Verb: "delete-tree"}, o}
		return c
	}
	lock := func(session string) keyOp {
		return keyOp{Verb: "lock", Key: "a", Value: one, Session: session}
	}
	cas := keyOp{Verb: "cas", Key: "a", Value: two, Seen: keyVersion{one, 7}}
	lost := &keyCall{span: span{0, 1}, IsTxn: true, Ops: []keyOp{setA, setB}, Outcome: unknown}

	for _, c := range []struct {
		name  string
		legal bool
		calls calls
	}{
		{"one tree replaces another", true, calls{publish(setA), publish(setB), tree(2, a)}},
		{"two trees are mixed", false, calls{publish(setA), publish(setB), tree(2, a, b)}},
		{"a write is lost", false, calls{write(0, setA, true), tree(2)}},
		{"an unknown write never happens", true, calls{lost, tree(2)}},
		{"an unknown write is late", true, calls{lost, tree(2), tree(4, a, b)}},
		{"half of an unknown write", false, calls{lost, tree(2, a)}},
		{"one holder", true, calls{write(0, lock("x"), true), write(0, lock("y"), false)}},
		{"two holders", false, calls{write(0, lock("x"), true), write(0, lock("y"), true)}},
		{"a free lock is refused", false, calls{write(0, lock("x"), false)}},
		{"one cas wins", true, calls{write(0, setA, true), write(2, cas, true), write(2, cas, false)}},
		{"two cas win", false, calls{write(0, setA, true), write(2, cas, true), write(2, cas, true)}},
	} {
		v := &verdict{}
		judgeKeys(v, c.calls, "")
		if legal := len(v.findings) == 0; legal != c.legal {
			t.Errorf("%s: found %s", c.name, v.counted())
		}
	}
}

func TestTornValue(t *testing.T) {
	whole := keyValue{1, 2 * largeValueMin}
	all := whole.bytes()
	if v, err := parseKeyValue(all); v != whole || err != nil {
		t.Errorf("a whole value is %v, %v", v, err)
	}
	copy(all[largeValueMin:], keyValue{2, whole.Size}.bytes()[largeValueMin:])
	if _, err := parseKeyValue(all); err == nil {
		t.Error("the parts of two values were accepted")
	}
}
