package bulk

import (
	"fmt"
	"regexp"
	"strings"
)

// numbers match a number with a decimal point, and one with a decimal comma: its sign, its whole part, which may have
// groups of thousands, its decimals and its exponent.
var numbers = [2]*regexp.Regexp{
	regexp.MustCompile(`^([-+−]?)([0-9]*|[1-9][0-9]{0,2}(?:[,'’ \x{a0}\x{202f}\x{2009}][0-9]{3})+|[1-9][0-9]?(?:,[0-9]{2})+,[0-9]{3})(?:\.([0-9]*))?([eE][-+]?[0-9]+)?$`),
	regexp.MustCompile(`^([-+−]?)([0-9]*|[1-9][0-9]{0,2}(?:[.'’ \x{a0}\x{202f}\x{2009}][0-9]{3})+)(?:,([0-9]+))?([eE][-+]?[0-9]+)?$`),
}

// shortened matches how a spreadsheet shows a number of twelve digits or more: it keeps only the first six.
var shortened = regexp.MustCompile(`^-?[1-9][.,][0-9]{1,5}E\+0*(1[1-9]|[2-9][0-9])$`)

// number returns a cell as a number with a decimal point and without groups. It never passes through a float.
func (s *spelling) number(c cell) (string, error) {
	text := strings.TrimSpace(c.text)
	switch {
	case text == "", c.form == literal && text == "null":
		return "", fmt.Errorf("%s is empty: write a number, even if it is 0 or 1", c.name)
	case c.form == literal, digits(text):
		return text, nil
	case c.form == plain && strings.Contains(text, "E+") && shortened.MatchString(text):
		return "", fmt.Errorf("%s is %.40s, a number that a spreadsheet has rounded: export it with all its digits", c.name, text)
	}
	readings := [2]string{readNumber(text, 0), readNumber(text, 1)}
	way := s.decimal.pick(witness{s.line, text}, [2]bool{readings[0] != "", readings[1] != ""}, readings[0] == readings[1])
	if readings[0] != "" && readings[1] != "" {
		if larger := strings.IndexByte(",.", text[max(len(text)-4, 0)]); larger >= 0 && s.thousands[larger].line == 0 {
			s.thousands[larger] = witness{s.line, text}
		}
	}
	switch {
	case way >= 0:
		return readings[way], nil
	case s.Decimal == "comma":
		return "", fmt.Errorf("%s is %.40q: need a number with a decimal comma, such as 12,5", c.name, text)
	}
	return "", fmt.Errorf("%s is %.40q: need a decimal number such as 12.5", c.name, text)
}

// settleDecimal lets the format weigh in. JSON and commas between the columns go with a decimal point, semicolons with a
// decimal comma. Values that show the opposite may be slips, so they never multiply another value by a thousand.
func (s *spelling) settleDecimal() error {
	d := &s.decimal
	usual, known := map[string]int{"": 0, ",": 0, ";": 1}[s.Delimiter]
	odd := 1 - usual
	switch {
	case s.Decimal != "" || !known:
	case usual == 0 && d.only[1].line == 0 && s.thousands[0].line == 0:
		s.Decimal = "point"
	case d.only[odd].line != 0 && d.only[usual].line == 0 && s.thousands[odd].line != 0:
		return fmt.Errorf("line %d: %.40q has %s, so weir would read %.40q in line %d as a number in the thousands: add "+
			"--decimal point or --decimal comma",
			d.only[odd].line, d.only[odd].text, d.means[odd], s.thousands[odd].text, s.thousands[odd].line)
	}
	return d.settle()
}

// readNumber returns what text means in one of the two ways, or "".
func readNumber(text string, way int) string {
	// Most numbers have only one separator, which can't separate thousands.
	if at := strings.IndexAny(text, ".,"); at > 0 && len(text)-at != 4 && digits(text[:at]) && digits(text[at+1:]) {
		if text[at] != ".,"[way] {
			return ""
		}
		return strings.Replace(text, ",", ".", 1)
	}
	parts := numbers[way].FindStringSubmatch(text)
	switch {
	case parts == nil || parts[2]+parts[3] == "":
		return ""
	case parts[4] != "" && parts[2] != "" && !digits(parts[2]): // an exponent never follows groups
		return ""
	}
	number := strings.Replace(parts[1], "−", "-", 1) + strings.Map(func(r rune) rune {
		if r < '0' || r > '9' {
			return -1
		}
		return r
	}, parts[2])
	if parts[3] != "" {
		number += "." + parts[3]
	}
	return number + parts[4]
}

func digits(text string) bool {
	for i := range len(text) {
		if text[i] < '0' || text[i] > '9' {
			return false
		}
	}
	return text != ""
}
