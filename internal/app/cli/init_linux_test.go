package cli

import (
	"fmt"
	"io"
	"os"
	"strings"
	"testing"

	"golang.org/x/sys/unix"
)

// atTerminal runs a command at a terminal where some text is typed ahead, and returns what the screen shows.
func (c *cli) atTerminal(typed string, args ...string) string {
	keyboard, err := os.OpenFile("/dev/ptmx", os.O_RDWR|unix.O_NOCTTY, 0)
	must(err)
	defer keyboard.Close()
	must(unix.IoctlSetPointerInt(int(keyboard.Fd()), unix.TIOCSPTLCK, 0))
	number, err := unix.IoctlGetInt(int(keyboard.Fd()), unix.TIOCGPTN)
	must(err)
	terminal, err := os.OpenFile(fmt.Sprint("/dev/pts/", number), os.O_RDWR|unix.O_NOCTTY, 0)
	must(err)
	_, err = keyboard.WriteString(typed)
	must(err)
	screen := make(chan string)
	go func() {
		shown, _ := io.ReadAll(keyboard) // it fails once the terminal is closed
		screen <- string(shown)
	}()
	code := run(c.t.Context(), args, terminal, terminal, terminal, c.env)
	must(terminal.Close())
	shown := <-screen
	if code != exitOK {
		c.t.Fatalf("exit %d:\n%s", code, shown)
	}
	return shown
}

// weir init repeats a question until it gets yes or no, and applies nothing without a yes.
func TestInitAsks(t *testing.T) {
	c, db, _ := withTables(t, tutorial(t)[0].text, "")
	const endOfInput = "\x04"
	for _, step := range []struct{ typed, shown, tables string }{
		{endOfInput, "--old-job yes in the command below", ""},
		{"maybe\ny\nyes\nNo\nyes\nno\nyes\nno\n", "--unprorated waive --uninvoiced carry --dropped waive --void ask --old-job yes --apply", ""},
		{"no\nno\nyes\nno\nyes\nno\nyes\n", "void: waive", "requests"},
	} {
		if shown := c.atTerminal(step.typed, "init"); !strings.Contains(shown, step.shown) {
			t.Errorf("after %q, the screen lacks %q:\n%s", step.typed, step.shown, shown)
		}
		finds(t, db, `SELECT DISTINCT source FROM weir.followed_meters`, step.tables)
	}
}

// A person chooses the table, the payer, the kind of rows and the meter. Without an answer, a guess stays unsure.
func TestInitAsksWhereItIsUnsure(t *testing.T) {
	c, _, _ := withTables(t, `CREATE TABLE teams (id int PRIMARY KEY, stripe_customer_id text);
		CREATE TABLE users (LIKE teams INCLUDING ALL);
		CREATE TABLE calls (team_id int, tokens int, created_at timestamptz);
		CREATE TABLE machines (team_id int, user_id int, cpus int, started_at timestamptz, stopped_at timestamptz)`, "")
	const endOfInput = "\x04"
	args := []string{"init", "--old-job=no", "--unprorated=ask", "--uninvoiced=ask", "--dropped=ask", "--void=ask"}
	const want = "--table public.machines --tenant user_id --customer public.users.stripe_customer_id " +
		"--at started_at --until stopped_at --meter cpus_hours=cpus"
	shown := c.atTerminal("9\nyes\n2\n2\n\n2\n"+endOfInput, args...)
	if !strings.Contains(shown, want) || strings.Contains(shown, "Unsure:") {
		t.Errorf("the screen shows\n%s", shown)
	}
	if shown := c.atTerminal(endOfInput, args...); !strings.Contains(shown, "Unsure:") {
		t.Errorf("the screen shows\n%s", shown)
	}
}
