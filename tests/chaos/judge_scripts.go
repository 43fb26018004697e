package main

import (
	"fmt"
	"time"
)

// Judges each status 0 of `callsign move` and `pause` by the holders' logs of work. The time of a
// command is read before its start and after its exit, so a slow machine causes no finding.
//
//   - After pause has exited, no holder works until resume starts.
//   - When move exits, the former holder has stopped, and the successor has worked with the printed
//     token.
//   - Only a successor that has no check, and is neither frozen nor cut off, may take its first
//     step later. If it loses the name before that, the move counts as unproven. So does a
//     move --from that finds its host empty.

// statuses counts scripts, by their kind of standby unless a comment says otherwise.
type statuses struct {
	moved    map[string]int // status 0, and the successor has worked
	refused  map[string]int
	paused   map[string]int
	resumed  map[string]int // and the work has continued
	unproven map[string]int // moves with status 0 that prove nothing, by the reason
	forms    map[string]int // those of moved, by the form of the command
}

func (a *applications) judgeScripts(v *verdict) *statuses {
	type counts = map[string]int
	c := &statuses{counts{}, counts{}, counts{}, counts{}, counts{}, counts{}}
	for _, s := range a.Scripts {
		switch s.Move.Status {
		case 0:
			s.judgeFormerHolder(v)
			s.judgeSuccessor(v, c)
		case exitRefused:
			c.refused[s.Standby.Kind]++
		}
		if s.Pause.Status == 0 {
			s.judgePause(v, c)
		}
	}
	return c
}

// firstStep returns forever if nobody has worked with the token.
func (s *script) firstStep(token uint64) int64 {
	for _, step := range s.Steps {
		if step.Token == token {
			return step.At
		}
	}
	return forever
}

func (s *script) stepWithin(from, to int64) *workStep {
	for i, step := range s.Steps {
		if from < step.At && step.At < to {
			return &s.Steps[i]
		}
	}
	return nil
}

func (s *script) form() string {
	if s.Drains {
		return "move --from"
	}
	return "move"
}

func (s *script) findMove(v *verdict, text string) {
	v.find("move-status", "%s: %s exited with 0 at %v, but %s: %s", s.Name, s.form(),
		time.Duration(s.Move.To), text, s.Move.Output)
}

// judgeFormerHolder allows a new turn on the former host, because a lock can return at any time.
func (s *script) judgeFormerHolder(v *verdict) {
	for _, step := range s.Steps {
		if step.Host == s.holderHost() && step.At > s.Move.To && s.firstStep(step.Token) < s.Move.From {
			s.findMove(v, fmt.Sprintf("token %d still worked", step.Token))
			return
		}
	}
}

func (s *script) judgeSuccessor(v *verdict, c *statuses) {
	host, token := s.successor()
	began := s.firstStep(token)
	// A successor without checks counts at its first sign of life, which a silent one cannot give.
	mayFollow := host == s.holderHost() || (token != 0 && !s.Standby.Checked && s.Standby.canWork())
	switch {
	case s.Drains && s.Move.Output == "":
		c.unproven["empty-host"]++
	case began <= s.Move.To || (mayFollow && began != forever):
		c.moved[s.Standby.Kind]++
		c.forms[s.form()]++
	case mayFollow && s.Interrupted:
		c.unproven["interrupted"]++
	default:
		s.findMove(v, "the successor had not worked")
	}
}

func (s *script) judgePause(v *verdict, c *statuses) {
	c.paused[s.Standby.Kind]++
	if step := s.stepWithin(s.Pause.To, s.Resume.From); step != nil {
		v.find("pause-status", "%s: pause exited with 0 at %v, but token %d worked on %s at %v", s.Name,
			time.Duration(s.Pause.To), step.Token, step.Host, time.Duration(step.At))
	}
	if s.Resume.Status == 0 && s.stepWithin(s.Resume.From, forever) != nil {
		c.resumed[s.Standby.Kind]++
	}
}

// missingWith returns what still has to be judged, so that a pass proves something.
func (c *statuses) missingWith(kind standby) []string {
	var missing []string
	need := func(count int, what string) {
		if count == 0 {
			missing = append(missing, fmt.Sprintf("%s with a %s standby", what, kind.Kind))
		}
	}
	need(c.paused[kind.Kind], "pause")
	if !kind.canWork() {
		need(c.refused[kind.Kind], "refused move")
		return missing
	}
	need(c.moved[kind.Kind], "successor")
	need(c.resumed[kind.Kind], "work after resume")
	need(c.forms["move"], "move")
	need(c.forms["move --from"], "move --from")
	return missing
}

func (c *statuses) missing() []string {
	var missing []string
	for _, kind := range standbys {
		missing = append(missing, c.missingWith(kind)...)
	}
	return missing
}

// sumCounts returns "3 (a 1, b 2)".
func sumCounts(counts map[string]int) string {
	sum := 0
	for _, n := range counts {
		sum += n
	}
	return fmt.Sprint(sum, listCounts(counts))
}

func (c *statuses) summary() string {
	return fmt.Sprintf(" moves_judged=%s%s moves_unproven=%s moves_refused=%s pauses_judged=%s",
		sumCounts(c.moved), listCounts(c.forms), sumCounts(c.unproven), sumCounts(c.refused),
		sumCounts(c.paused))
}
