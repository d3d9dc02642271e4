package admin

import (
	"strconv"
	"time"

	"github.com/weir-relay/weir/internal/app/monitor"
)

// Need is an open problem. Its texts are sentences, with names and commands in back quotes.
type Need struct {
	// Kind is stopped, unserved, lost, invoice, counts, twice, trouble, copy, paused, halted, delayed, reason, queue, drift,
	// held, unverified or polling, or that of a monitor.Problem.
	Kind string `json:"kind"`
	// Level is monitor.Info if the problem ends by itself.
	Level monitor.Level `json:"level"`
	// Fails reports that weir doctor fails: weir knows that a bill is or will be wrong, or that items can't be sent.
	Fails bool       `json:"fails_doctor"`
	Text  string     `json:"text"`
	More  string     `json:"more"`
	Since *time.Time `json:"since,omitempty"`
	// By is when the invoice closes; with Resend, when the provider may forget an uncertain item.
	By     *time.Time `json:"by,omitempty"`
	Resend bool       `json:"resend,omitempty"`

	Lane  string `json:"lane,omitempty"`
	Item  int64  `json:"item,omitempty"`
	Group *Group `json:"-"`
}

// agreeing writes a count with the words that agree with it.
func agreeing(n int64, one, many string) string {
	if n == 1 {
		return "1 " + one
	}
	digits := strconv.FormatInt(n, 10)
	for i := len(digits) - 3; i > 0; i -= 3 {
		digits = digits[:i] + "," + digits[i:]
	}
	return digits + " " + many
}
