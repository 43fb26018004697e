package callsign

import "sort"

// holding is a watched entry with the attributes of its node.
type holding struct {
	Entry
	attributes map[string]string // never modified; nil if the watch or the node has none
}

func (h holding) equal(other holding) bool {
	if h.Entry != other.Entry || len(h.attributes) != len(other.attributes) {
		return false
	}
	for name, value := range h.attributes {
		if otherValue, ok := other.attributes[name]; !ok || otherValue != value {
			return false
		}
	}
	return true
}

// holdings has the entries of a watch, indexed by name and by node.
type holdings struct {
	byName map[string]holding
	byNode map[uint64]map[string]struct{}
}

func newHoldings() *holdings {
	return &holdings{byName: map[string]holding{}, byNode: map[uint64]map[string]struct{}{}}
}

func (hs *holdings) put(h holding) {
	hs.remove(h.Name)
	hs.byName[h.Name] = h
	if hs.byNode[h.NodeID] == nil {
		hs.byNode[h.NodeID] = map[string]struct{}{}
	}
	hs.byNode[h.NodeID][h.Name] = struct{}{}
}

func (hs *holdings) remove(name string) {
	old, ok := hs.byName[name]
	if !ok {
		return
	}
	delete(hs.byName, name)
	delete(hs.byNode[old.NodeID], name)
	if len(hs.byNode[old.NodeID]) == 0 {
		delete(hs.byNode, old.NodeID)
	}
}

// ofNode returns the entries of a node, ordered by revision and name.
func (hs *holdings) ofNode(id uint64) []holding {
	var list []holding
	for name := range hs.byNode[id] {
		list = append(list, hs.byName[name])
	}
	return sorted(list)
}

// matching returns the matching entries, ordered by revision and name.
func (hs *holdings) matching(match func(holding) bool) []holding {
	var list []holding
	for _, h := range hs.byName {
		if match(h) {
			list = append(list, h)
		}
	}
	return sorted(list)
}

func sorted(list []holding) []holding {
	sort.Slice(list, func(i, j int) bool {
		a, b := &list[i], &list[j]
		if a.Revision != b.Revision {
			return a.Revision < b.Revision
		}
		return a.Name < b.Name
	})
	return list
}
