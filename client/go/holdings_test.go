package callsign

import (
	"cmp"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"
)

func checkHoldings(t *testing.T, got []*holding, model map[string]Entry, match func(Entry) bool) {
	t.Helper()
	want := slices.SortedFunc(maps.Values(model), func(a, b Entry) int {
		return cmp.Or(cmp.Compare(a.Revision, b.Revision), cmp.Compare(a.Name, b.Name))
	})
	want = slices.DeleteFunc(want, func(e Entry) bool { return !match(e) })
	if !slices.EqualFunc(got, want, func(h *holding, e Entry) bool { return h.Entry == e }) {
		t.Fatalf("the holdings are not %v", want)
	}
}

func TestHoldingsAgreeWithAMap(t *testing.T) {
	for seed := range uint64(100) {
		random := rand.New(rand.NewPCG(seed, 0))
		hs, model := newHoldings(), map[string]Entry{}
		listed := 0
		for range 200 {
			e := Entry{
				Name:     fmt.Sprintf("%03d", random.IntN(listed+3)),
				NodeID:   random.Uint64N(3),
				Revision: random.Uint64N(4) << (4 * random.Uint64N(seed%16+1)),
			}
			switch choice := random.IntN(10); {
			case choice < 2:
				hs.put(holding{Entry: e})
				model[e.Name] = e
			case choice < 6:
				if choice > 2 { // in the order of a listing
					listed++
					e.Name = fmt.Sprintf("%03d", listed)
				}
				hs.putListed(holding{Entry: e})
				model[e.Name] = e
			case choice < 9:
				hs.remove(e.Name)
				delete(model, e.Name)
			default:
				ofNode := hs.ofNode(e.NodeID)
				checkHoldings(t, ofNode, model, func(other Entry) bool { return other.NodeID == e.NodeID })
				for _, h := range ofNode {
					delete(model, h.Name)
					hs.remove(h.Name)
				}
			}
			want, exists := model[e.Name]
			if got := hs.find(e.Name); (got != nil) != exists || (exists && got.Entry != want) {
				t.Fatalf("seed %d: %s is %v, not %v", seed, e.Name, got, want)
			}
			all := hs.matching(func(*holding) bool { return true })
			checkHoldings(t, all, model, func(Entry) bool { return true })
		}
	}
}

func TestHoldingsFreeAListingWhoseNamesAreMostlyRemoved(t *testing.T) {
	hs := newHoldings()
	for _, name := range []string{"a", "b", "c"} {
		hs.putListed(holding{Name: name})
	}
	hs.remove("a")
	hs.remove("c")
	if hs.listed != nil || hs.find("b") == nil {
		t.Fatalf("%d entries are listed, and b is %v", len(hs.listed), hs.find("b"))
	}
}
