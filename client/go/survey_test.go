package callsign

import (
	"fmt"
	"strings"
	"testing"
	"time"
)

// findingsOf takes a word for each address. A "+" after it makes the address familiar.
func findingsOf(words string) (findings []finding) {
	kinds := map[string]finding{
		"silent":   {},
		"own":      {standing: addressOwn},
		"unusable": {standing: addressUnusable},
		"other":    {standing: addressOther, list: &memberList{Cluster: "bb", Addresses: []string{member1}}},
		"rebuilt":  {standing: addressOther, list: &memberList{Cluster: "cc", Addresses: []string{member1, member2, member3}}},
	}
	for i, word := range strings.Fields(words) {
		f := kinds[strings.TrimSuffix(word, "+")]
		f.address = fmt.Sprint(i)
		f.isFamiliar = strings.HasSuffix(word, "+")
		findings = append(findings, f)
	}
	return findings
}

func TestDecisionsOfASurvey(t *testing.T) {
	for _, c := range []struct {
		given, learned string
		hasOnlyNames   bool
		absent         time.Duration
		want           decision
	}{
		{"own silent", "", true, 0, stay},
		{"silent", "other", true, goneAfter, stay},
		{"other", "own", true, 0, moveWithNames},
		{"other silent", "own", true, 0, moveWithNames},
		{"other silent+", "own", true, 0, stayAndWarn},
		{"other+", "own", true, 0, stayAndWarn},
		{"other", "own", false, goneAfter, stayAndWarn},
		{"other other own", "", true, goneAfter, stayAndWarn},
		{"other silent silent", "", true, goneAfter, stayAndWarn},
		{"other rebuilt", "", true, goneAfter, stayAndWarn},
		{"unusable", "", true, goneAfter, stayAndWarn},
		{"rebuilt+", "silent", false, 0, moveAsReplaced},
		{"rebuilt+", "own", false, 0, stayAndWarn},
		{"other+", "silent", false, goneAfter - 1, stayAndWarn},
		{"other+ unusable", "silent", false, goneAfter, moveAsGone},
	} {
		s := survey{findingsOf(c.given), findingsOf(c.learned), c.hasOnlyNames, []string{member1, member2}}
		if got := s.decide(c.absent); got != c.want {
			t.Errorf("%+v: got %q", c, got)
		}
	}
}

func TestAbsenceMustBeUninterrupted(t *testing.T) {
	agreeing := &survey{given: findingsOf("other")}
	for _, c := range []struct {
		given, learned string
		hasHeard       bool
		want           time.Duration
	}{
		{"other", "silent", false, 2},
		{"other", "silent", true, 0},
		{"other", "own", false, 0},
		{"silent", "", false, 0},
		{"rebuilt", "", false, 0},
	} {
		var a absence
		a.extend(agreeing, false, 1)
		a.extend(&survey{given: findingsOf(c.given), learned: findingsOf(c.learned)}, c.hasHeard, 2)
		if got := a.extend(agreeing, false, 3); got != c.want {
			t.Errorf("%+v: got %d", c, got)
		}
	}
}
