package usage

import (
	"math/big"
	"strconv"
	"strings"
)

// number is a decimal number as it is written.
type number struct {
	sign, whole, decimals string
	exponent              int
}

// parseNumber reads a number such as -12.5, .5 or 125e-1. An exponent has up to four digits.
func parseNumber(text string) (n number, ok bool) {
	n.sign, text = cutSign(text)
	n.whole, text = cutDigits(text)
	n.decimals, text = cutDigits(strings.TrimPrefix(text, "."))
	if text != "" && (text[0] == 'e' || text[0] == 'E') {
		_, unsigned := cutSign(text[1:])
		var err error
		if n.exponent, err = strconv.Atoi(text[1:]); err == nil && len(unsigned) <= 4 {
			text = ""
		}
	}
	return n, text == "" && len(n.whole)+len(n.decimals) > 0
}

func cutSign(text string) (sign, rest string) {
	if text != "" && (text[0] == '+' || text[0] == '-') {
		return text[:1], text[1:]
	}
	return "", text
}

func cutDigits(text string) (digits, rest string) {
	n := 0
	for n < len(text) && '0' <= text[n] && text[n] <= '9' {
		n++
	}
	return text[:n], text[n:]
}

// A value is rounded to keptDecimals. Postgres reads no number with more than mostDecimals.
const keptDecimals, mostDecimals = 20, 16383

// scale returns how many decimals the number has, with its trailing zeros.
func (n number) scale() int { return len(n.decimals) - n.exponent }

// rounded returns the number as weir stores it. Halves are rounded away from zero.
func (n number) rounded() number {
	if n.scale() <= keptDecimals {
		return n
	}
	exact, _ := new(big.Rat).SetString(n.sign + n.whole + n.decimals + "e" + strconv.Itoa(-n.scale()))
	n, _ = parseNumber(exact.FloatString(keptDecimals))
	return n
}

// digits returns how many digits the number has before and after its point, without leading and trailing zeros.
func (n number) digits() (before, after int) {
	all := strings.TrimLeft(n.whole+n.decimals, "0")
	if all == "" {
		return 0, 0
	}
	before = len(all) - len(n.decimals) + n.exponent
	return max(before, 0), max(len(strings.TrimRight(all, "0"))-before, 0)
}
