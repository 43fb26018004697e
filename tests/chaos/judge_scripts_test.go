package main

import "testing"

// scripted moves from 10 to 20, pauses from 30 to 40, and resumes from 50 to 60. The former holder
// has token 1, and the successor token 2.
func scripted(kind standby, steps ...workStep) *script {
	return &script{Name: "n", Standby: kind, Steps: append([]workStep{onHolder(1, 5)}, steps...),
		Move:  invocation{0, `{"to":"n-b","token":2}`, span{10, 20}},
		Pause: invocation{0, "", span{30, 40}}, Resume: invocation{0, "", span{50, 60}}}
}

func onHolder(token uint64, at int64) workStep  { return workStep{"n-a", token, at} }
func onStandby(token uint64, at int64) workStep { return workStep{"n-b", token, at} }

func (s *script) interrupted() *script {
	s.Interrupted = true
	return s
}

func (s *script) drained(status int, output string) *script {
	s.Drains, s.Move.Status, s.Move.Output = true, status, output
	return s
}

func TestStatusesAreJudgedByWork(t *testing.T) {
	const good, badMove, badPause = "nothing", "1 move-status", "1 pause-status"
	plain, checked, inTime := standby{}, standby{Checked: true}, onStandby(2, 15)
	for name, c := range map[string]struct {
		*script
		want string
	}{
		"checked in time":       {scripted(checked, inTime), good},
		"checked too late":      {scripted(checked, onStandby(2, 21)), badMove},
		"checked, interrupted":  {scripted(checked).interrupted(), badMove},
		"plain a moment later":  {scripted(plain, onStandby(2, 21)), good},
		"plain, interrupted":    {scripted(plain).interrupted(), good},
		"plain never works":     {scripted(plain), badMove},
		"frozen":                {scripted(standby{Frozen: true}).interrupted(), badMove},
		"cut off, works later":  {scripted(standby{CutOff: true}, onStandby(2, 55)), badMove},
		"another token works":   {scripted(checked, onHolder(3, 15)), badMove},
		"former still works":    {scripted(plain, inTime, onHolder(1, 21)), badMove},
		"lock returns":          {scripted(plain, inTime, onHolder(3, 21)), good},
		"refused":               {scripted(checked).drained(exitRefused, "{}"), good},
		"failure with status 0": {scripted(plain).drained(0, "{}").interrupted(), badMove},
		"empty host":            {scripted(plain).drained(0, ""), good},
		"overlooked holder":     {scripted(plain, onHolder(1, 21)).drained(0, ""), badMove},
		"work around a pause":   {scripted(plain, inTime, onStandby(2, 39), onHolder(3, 51)), good},
		"pause returns early":   {scripted(plain, inTime, onStandby(2, 41)), badPause},
		"start during a pause":  {scripted(plain, inTime, onHolder(3, 49)), badPause},
	} {
		v := &verdict{}
		if (&applications{Scripts: []*script{c.script}}).judgeScripts(v); v.counted() != c.want {
			t.Errorf("%s: found %s, want %s", name, v.counted(), c.want)
		}
	}
}

func TestEachKindOfStandbyIsNeeded(t *testing.T) {
	a := &applications{}
	for i, kind := range standbys {
		a.Scripts = append(a.Scripts, scripted(kind, onHolder(3, 55)).interrupted())
		if len(a.judgeScripts(&verdict{}).missingWith(kind)) == 0 {
			t.Errorf("a move without work is enough for %s", kind.Kind)
		}
		s := scripted(kind, onStandby(2, 15), onHolder(3, 55))
		s.Drains = i == 0
		if !kind.canWork() {
			s.Move.Status = exitRefused
		}
		a.Scripts = append(a.Scripts, s)
	}
	if missing := a.judgeScripts(&verdict{}).missing(); len(missing) > 0 {
		t.Errorf("still missing: %v", missing)
	}
}
