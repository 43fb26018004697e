package callsign

import (
	"maps"
	"slices"
	"strings"
)

// blockMax is the largest number of listed entries that share an allocation.
const blockMax = 256

// holding is a watched entry with the attributes of its node.
type holding struct {
	Entry
	attributes map[string]string // never modified; nil if the watch or the node has none
	isRemoved  bool              // only its name remains, for the search in holdings.listed
}

func (h holding) equal(other holding) bool {
	return h.Entry == other.Entry && maps.Equal(h.attributes, other.attributes)
}

// holdings has the entries of a watch, indexed by name and by node. A replica lists names in their
// order, so those stay in a sorted slice: a map of them would take a quarter of a watch's start.
//
// The pointers that its methods return are valid until their names change.
type holdings struct {
	listed  []*holding                       // sorted by name
	removed int                              // the number of those with isRemoved
	block   []holding                        // has space for the next listed entries
	others  map[string]*holding              // the entries whose names are not in listed
	byNode  map[uint64]map[*holding]struct{} // nil until ofNode needs it
}

func newHoldings() *holdings {
	return &holdings{others: map[string]*holding{}}
}

// slot returns the place of a name, whose entry may be removed. It is nil if the name has none.
func (hs *holdings) slot(name string) *holding {
	if h := hs.others[name]; h != nil {
		return h
	}
	at, found := slices.BinarySearchFunc(hs.listed, name, func(h *holding, name string) int {
		return strings.Compare(h.Name, name)
	})
	if !found {
		return nil
	}
	return hs.listed[at]
}

// find returns nil if the name has no entry.
func (hs *holdings) find(name string) *holding {
	h := hs.slot(name)
	if h == nil || h.isRemoved {
		return nil
	}
	return h
}

// putListed is put for the entries of a listing, whose names mostly ascend.
func (hs *holdings) putListed(h holding) {
	n := len(hs.listed)
	isLast := n == 0 || hs.listed[n-1].Name < h.Name
	if !isLast || hs.others[h.Name] != nil {
		hs.put(h)
		return
	}
	if len(hs.block) == 0 {
		hs.block = make([]holding, min(n+1, blockMax))
	}
	slot := &hs.block[0]
	hs.block = hs.block[1:]
	*slot = h
	hs.listed = append(hs.listed, slot)
	hs.index(slot)
}

func (hs *holdings) put(h holding) {
	slot := hs.slot(h.Name)
	switch {
	case slot == nil:
		slot = new(holding)
		hs.others[h.Name] = slot
	case slot.isRemoved:
		hs.removed--
	default:
		hs.unindex(slot)
	}
	*slot = h
	hs.index(slot)
}

func (hs *holdings) remove(name string) {
	old := hs.find(name)
	if old == nil {
		return
	}
	hs.unindex(old)
	if hs.others[name] != nil {
		delete(hs.others, name)
		return
	}
	*old = holding{Name: old.Name, isRemoved: true}
	hs.removed++
	if hs.removed > len(hs.listed)/2 {
		hs.freeListed()
	}
}

// freeListed moves the remaining listed entries to the map, so that removed ones take no memory.
func (hs *holdings) freeListed() {
	listed := hs.listed
	hs.listed, hs.removed, hs.block = nil, 0, nil
	for _, h := range listed {
		if !h.isRemoved {
			hs.unindex(h)
			hs.put(*h)
		}
	}
}

func (hs *holdings) index(h *holding) {
	if hs.byNode == nil {
		return
	}
	if hs.byNode[h.NodeID] == nil {
		hs.byNode[h.NodeID] = map[*holding]struct{}{}
	}
	hs.byNode[h.NodeID][h] = struct{}{}
}

func (hs *holdings) unindex(h *holding) {
	delete(hs.byNode[h.NodeID], h)
	if len(hs.byNode[h.NodeID]) == 0 {
		delete(hs.byNode, h.NodeID)
	}
}

// all yields the listed entries in their order, and then the others.
func (hs *holdings) all(yield func(*holding) bool) {
	for _, h := range hs.listed {
		if !h.isRemoved && !yield(h) {
			return
		}
	}
	maps.Values(hs.others)(yield)
}

// ofNode returns the entries of a node, ordered by revision and name.
func (hs *holdings) ofNode(id uint64) []*holding {
	if hs.byNode == nil {
		hs.byNode = map[uint64]map[*holding]struct{}{}
		for h := range hs.all {
			hs.index(h)
		}
	}
	return sortedByRevision(slices.SortedFunc(maps.Keys(hs.byNode[id]), compareNames))
}

// matching returns the matching entries, ordered by revision and name.
func (hs *holdings) matching(match func(*holding) bool) []*holding {
	list := make([]*holding, 0, len(hs.listed)+len(hs.others))
	for h := range hs.all {
		if match(h) {
			list = append(list, h)
		}
	}
	if len(hs.others) > 0 {
		slices.SortFunc(list, compareNames)
	}
	return sortedByRevision(list)
}

func compareNames(a, b *holding) int { return strings.Compare(a.Name, b.Name) }

// sortedByRevision keeps the order of entries with the same revision, and may overwrite list. It is
// a radix sort, with one pass for each byte up to the highest in which the revisions differ.
func sortedByRevision(list []*holding) []*holding {
	var differences uint64
	for _, h := range list {
		differences |= h.Revision ^ list[0].Revision
	}
	sorted := make([]*holding, len(list))
	for shift := 0; differences>>shift != 0; shift += 8 {
		var next [256]int // the place of the next entry with each value of the byte
		for _, h := range list {
			next[byte(h.Revision>>shift)]++
		}
		place := 0
		for value, count := range next {
			next[value] = place
			place += count
		}
		for _, h := range list {
			value := byte(h.Revision >> shift)
			sorted[next[value]] = h
			next[value]++
		}
		list, sorted = sorted, list
	}
	return list
}
