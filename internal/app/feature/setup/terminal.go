package setup

import (
	"bufio"
	"context"
	"fmt"
	"os"
	"strconv"
	"strings"

	"github.com/weir-relay/weir/internal/app/kit"
	"github.com/weir-relay/weir/internal/app/propose"
	"github.com/weir-relay/weir/internal/base/crash"
)

// terminal asks a person questions.
type terminal struct {
	app    *kit.App
	lines  *bufio.Scanner
	closed bool // there is nobody to ask, or the person has given up
}

func newTerminal(a *kit.App) *terminal {
	keyboard, isFile := a.Stdin.(*os.File)
	attended := isFile && kit.IsTerminal(keyboard) && a.Terminal && !a.JSON
	return &terminal{app: a, lines: bufio.NewScanner(a.Stdin), closed: !attended}
}

// read shows a prompt, and returns the next line in small letters.
func (t *terminal) read(ctx context.Context, prompt string) (line string, ok bool) {
	fmt.Fprint(t.app.Screen, prompt)
	scanned := make(chan bool, 1)
	crash.Go(func() { scanned <- t.lines.Scan() })
	select {
	case <-ctx.Done():
	case ok = <-scanned:
	}
	if !ok {
		t.closed = true
		fmt.Fprintln(t.app.Screen)
		return "", false
	}
	return strings.ToLower(strings.TrimSpace(t.lines.Text())), true
}

// yesOrNo asks until it gets yes or no. It returns "" if nobody answers.
func (t *terminal) yesOrNo(ctx context.Context, question string) string {
	for !t.closed {
		switch line, _ := t.read(ctx, question+" [yes/no] "); line {
		case "y", "yes":
			return "yes"
		case "n", "no":
			return "no"
		}
	}
	return ""
}

// choose asks until it gets the number of an option, and returns its index.
func (t *terminal) choose(ctx context.Context, q propose.Question) (chosen int, answered bool) {
	if t.closed {
		return 0, false
	}
	w := t.app.Stdout
	fmt.Fprintln(w)
	w.Say("%s", q.Text)
	for i, o := range q.Options {
		w.Say("  %s  %s\n       %s", strconv.Itoa(i+1), o.Flags, o.Text)
	}
	for {
		line, ok := t.read(ctx, "Type a number, or Ctrl-C to stop and give flags of your own. [1] ")
		if line == "" {
			return 0, ok
		}
		if number, err := strconv.Atoi(line); err == nil && number >= 1 && number <= len(q.Options) {
			return number - 1, true
		}
	}
}
