package callsign

import (
	"bytes"
	"encoding/base64"
	"encoding/json"
	"strconv"
	"unicode/utf8"
)

// skippedDepthMax limits the nesting of unknown members.
const skippedDepthMax = 16

// scanner reads JSON in the compact form that replicas write. At anything else, valid or not, it
// gives up, and further calls return zero values. See decision 0140.
type scanner struct {
	data   []byte
	at     int
	gaveUp bool
}

func (s *scanner) giveUp() {
	s.gaveUp = true
	s.at = len(s.data)
}

// isComplete reports whether all data was understood.
func (s *scanner) isComplete() bool {
	s.take('\n')
	return !s.gaveUp && s.at == len(s.data)
}

func (s *scanner) isAt(c byte) bool { return s.at < len(s.data) && s.data[s.at] == c }

func (s *scanner) take(c byte) bool {
	if !s.isAt(c) {
		return false
	}
	s.at++
	return true
}

func (s *scanner) expect(c byte) {
	if !s.take(c) {
		s.giveUp()
	}
}

func (s *scanner) takeWord(word string) bool {
	end := s.at + len(word)
	if end > len(s.data) || string(s.data[s.at:end]) != word {
		return false
	}
	s.at = end
	return true
}

// more moves to the next member or element, or past the closing bracket.
func (s *scanner) more(closing byte) bool {
	if s.gaveUp || s.take(closing) {
		return false
	}
	if before := s.data[s.at-1]; before != '{' && before != '[' {
		s.expect(',')
	}
	return !s.gaveUp
}

// key reads the name of a member, and its colon. It gives up at a name that encoding/json might
// match in spite of its case.
func (s *scanner) key() []byte {
	s.expect('"')
	rest := s.data[s.at:]
	n := 0
	for n < len(rest) && rest[n] >= '_' && rest[n] <= 'z' {
		n++
	}
	s.at += n
	s.expect('"')
	s.expect(':')
	return rest[:n]
}

func (s *scanner) number() uint64 {
	const safeDigits = 19 // cannot overflow
	rest := s.data[s.at:]
	var value uint64
	n := 0
	for n < len(rest) && rest[n] >= '0' && rest[n] <= '9' {
		value = value*10 + uint64(rest[n]-'0')
		n++
	}
	s.at += n
	if n == 0 || (n > 1 && rest[0] == '0') {
		s.giveUp()
	} else if n > safeDigits {
		if _, err := strconv.ParseUint(string(rest[:n]), 10, 64); err != nil {
			s.giveUp()
		}
	}
	return value
}

func (s *scanner) boolean() bool {
	if s.takeWord("true") {
		return true
	}
	if !s.takeWord("false") {
		s.giveUp()
	}
	return false
}

func (s *scanner) numberUpTo(limit uint64) uint64 {
	value := s.number()
	if value > limit {
		s.giveUp()
	}
	return value
}

// text reads a string into *target. Like encoding/json, it ignores null.
func (s *scanner) text(target *string) {
	if s.takeWord("null") {
		return
	}
	*target = s.quoted()
}

func (s *scanner) quoted() string {
	s.expect('"')
	rest := s.data[s.at:]
	isPlain := true
	for n := 0; n < len(rest); n++ {
		switch c := rest[n]; {
		case c == '"':
			literal := s.data[s.at-1 : s.at+n+1]
			s.at += n + 1
			if isPlain && utf8.Valid(literal) {
				return string(rest[:n])
			}
			return s.unquote(literal)
		case c == '\\':
			isPlain = false
			n++
		case c < ' ':
			isPlain = false
		}
	}
	s.giveUp()
	return ""
}

func (s *scanner) unquote(literal []byte) string {
	var text string
	if json.Unmarshal(literal, &text) != nil {
		s.giveUp()
	}
	return text
}

// binary reads a string of base64.
func (s *scanner) binary() []byte {
	s.expect('"')
	text, _, _ := bytes.Cut(s.data[s.at:], []byte{'"'})
	s.at += len(text)
	s.expect('"')
	data := make([]byte, base64.StdEncoding.DecodedLen(len(text)))
	n, err := base64.StdEncoding.Decode(data, text)
	hasLineBreaks := base64.StdEncoding.EncodedLen(n) != len(text) // Decode ignores them
	if err != nil || hasLineBreaks {
		s.giveUp()
	}
	return data[:n]
}

// texts adds the members of an object of strings to *target.
func (s *scanner) texts(target *map[string]string) {
	if *target == nil {
		*target = map[string]string{}
	}
	for s.expect('{'); s.more('}'); {
		name := s.quoted()
		s.expect(':')
		(*target)[name] = s.quoted()
	}
}

// skip checks and discards a value.
func (s *scanner) skip(depth int) {
	switch {
	case depth > skippedDepthMax:
		s.giveUp()
	case s.isAt('"'):
		s.quoted()
	case s.take('['):
		for s.more(']') {
			s.skip(depth + 1)
		}
	case s.take('{'):
		for s.more('}') {
			s.quoted()
			s.expect(':')
			s.skip(depth + 1)
		}
	case s.takeWord("null"), s.takeWord("true"), s.takeWord("false"):
	default:
		s.number()
	}
}
