package callsign

import (
	"cmp"
	"maps"
	"slices"
)

// holding is a watched entry with the attributes of its node.
type holding struct {
	Entry
	attributes map[string]string // never modified; nil if the watch or the node has none
}

func (h holding) equal(other holding) bool {
	return h.Entry == other.Entry && maps.Equal(h.attributes, other.attributes)
}

// holdings has the entries of a watch, indexed by name and by node.
type holdings struct {
	byName map[string]*holding              // a holding is replaced, never modified
	byNode map[uint64]map[*holding]struct{} // nil until ofNode needs it
}

func newHoldings() *holdings {
	return &holdings{byName: map[string]*holding{}}
}

func (hs *holdings) put(h holding) {
	if hs.byNode != nil {
		hs.remove(h.Name)
		hs.index(&h)
	}
	hs.byName[h.Name] = &h
}

func (hs *holdings) index(h *holding) {
	if hs.byNode[h.NodeID] == nil {
		hs.byNode[h.NodeID] = map[*holding]struct{}{}
	}
	hs.byNode[h.NodeID][h] = struct{}{}
}

func (hs *holdings) remove(name string) {
	old, ok := hs.byName[name]
	if !ok {
		return
	}
	delete(hs.byName, name)
	delete(hs.byNode[old.NodeID], old)
	if len(hs.byNode[old.NodeID]) == 0 {
		delete(hs.byNode, old.NodeID)
	}
}

// ofNode returns the entries of a node, ordered by revision and name.
func (hs *holdings) ofNode(id uint64) []*holding {
	if hs.byNode == nil {
		hs.byNode = map[uint64]map[*holding]struct{}{}
		for _, h := range hs.byName {
			hs.index(h)
		}
	}
	var list byRevision
	for h := range hs.byNode[id] {
		list = append(list, sortedHolding{h.Revision, h})
	}
	return list.sorted()
}

// matching returns the matching entries, ordered by revision and name.
func (hs *holdings) matching(match func(*holding) bool) []*holding {
	list := make(byRevision, 0, len(hs.byName))
	for _, h := range hs.byName {
		if match(h) {
			list = append(list, sortedHolding{h.Revision, h})
		}
	}
	return list.sorted()
}

// sortedHolding has a copy of the revision, which saves a cache miss in most comparisons.
type sortedHolding struct {
	revision uint64
	*holding
}

type byRevision []sortedHolding

func (list byRevision) sorted() []*holding {
	slices.SortFunc(list, compareHoldings)
	result := make([]*holding, len(list))
	for i, item := range list {
		result[i] = item.holding
	}
	return result
}

func compareHoldings(a, b sortedHolding) int {
	if a.revision != b.revision {
		return cmp.Compare(a.revision, b.revision)
	}
	return cmp.Compare(a.Name, b.Name)
}
