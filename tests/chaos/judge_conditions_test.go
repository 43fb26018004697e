package main

import "testing"

// observed has a holder without a check, which works from 100, is asked to stop at 250, and ends at
// 300. The move lasts from 200 to 500. The checked successor runs from 310, and works from 400 to
// 800. The pause begins at 700, and asks it to stop at 750.
func observed() *script {
	return &script{Name: "n", Standby: standby{Checked: true},
		Move:    invocation{0, `{"to":"n-b","token":2}`, span{200, 500}},
		Pause:   invocation{0, "", span{700, 900}},
		Steps:   []workStep{onHolder(1, 100), onStandby(2, 400)},
		Tenures: []*tenure{{"n-a", 1, 250, span{50, 300}}, {"n-b", 2, 750, span{310, 800}}}}
}

func countConditionFindings(s *script, deeds ...*deed) int {
	v := &verdict{}
	(&applications{Scripts: []*script{s}, Deeds: deeds}).judgeConditions(v)
	return len(v.findings)
}

func TestHealthIsJudgedByTheLogs(t *testing.T) {
	for name, c := range map[string]struct {
		probe
		want int
	}{
		"ok at work":                {probe{"ok", span{110, 120}}, 0},
		"starting at work":          {probe{"starting", span{110, 120}}, 1},
		"stopping at work":          {probe{"stopping", span{110, 120}}, 1},
		"stopping, move has begun":  {probe{"stopping", span{190, 210}}, 0},
		"ok before the notice":      {probe{"ok", span{240, 260}}, 0},
		"ok during the stop":        {probe{"ok", span{260, 290}}, 1},
		"ok beyond the stop":        {probe{"ok", span{260, 305}}, 0},
		"no quorum during the stop": {probe{"no_quorum", span{260, 290}}, 0},
		"ok during the start":       {probe{"ok", span{320, 390}}, 1},
		"ok beyond the start":       {probe{"ok", span{320, 410}}, 0},
		"the report is late":        {probe{"starting", span{410, 490}}, 0},
		"starting after the move":   {probe{"starting", span{510, 520}}, 1},
		"ok during a pause":         {probe{"ok", span{760, 790}}, 1},
		"its own check stops it":    {probe{"stopping", span{510, 520}}, 0},
	} {
		s := observed()
		s.Probes = []probe{c.probe}
		if found := countConditionFindings(s); found != c.want {
			t.Errorf("%s: %d findings, want %d", name, found, c.want)
		}
	}
}

func TestMetricsAreJudgedByTheLogs(t *testing.T) {
	for name, c := range map[string]struct {
		scrape
		want int
	}{
		"at work":                 {scrape{1, "running", span{110, 120}}, 0},
		"a stop at work":          {scrape{1, "stopping", span{110, 120}}, 1},
		"a stop":                  {scrape{1, "stopping", span{260, 290}}, 0},
		"a hidden stop":           {scrape{1, "running", span{260, 290}}, 1},
		"another number in stop":  {scrape{77, "stopping", span{260, 290}}, 1},
		"between the holders":     {scrape{0, "running", span{290, 320}}, 0},
		"a hidden start":          {scrape{2, "running", span{320, 390}}, 1},
		"the former holder stays": {scrape{1, "starting", span{320, 390}}, 1},
	} {
		s := observed()
		s.Scrapes = []scrape{c.scrape}
		if found := countConditionFindings(s); found != c.want {
			t.Errorf("%s: %d findings, want %d", name, found, c.want)
		}
	}
}

func TestARestoreExcusesOnlyEarlierHolders(t *testing.T) {
	s := observed()
	s.Probes = []probe{{"ok", span{260, 290}}, {"ok", span{320, 390}}}
	restore := &deed{Action: restoreBackup, Sent: 255, Done: 256, Revision: 1}
	if found := countConditionFindings(s, restore); found != 1 {
		t.Errorf("%d findings, want 1", found)
	}
}

func TestEachStageNeedsASample(t *testing.T) {
	s := observed()
	a := &applications{Scripts: []*script{s}}
	s.Scrapes = []scrape{{1, "running", span{110, 120}}, {1, "stopping", span{260, 290}}, {2, "starting", span{320, 390}},
		{2, "running", span{510, 520}}, {2, "stopping", span{760, 790}}}
	for _, p := range []probe{{"ok", span{110, 120}}, {"stopping", span{260, 290}},
		{"starting", span{320, 390}}, {"no_standby", span{510, 520}}, {"stopping", span{760, 790}}} {
		s.Probes = append(s.Probes, probe{"no_quorum", p.span})
		if len(a.judgeConditions(&verdict{}).missing()) == 0 {
			t.Errorf("nothing is missing before %v", p)
		}
		s.Probes = append(s.Probes, p)
	}
	if missing := a.judgeConditions(&verdict{}).missing(); len(missing) > 0 {
		t.Errorf("still missing: %v", missing)
	}
}
