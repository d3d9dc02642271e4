package sanitize

import (
	"os/exec"
	"strings"
	"testing"
)

// A real shell reads each argument back, also after the message was made one line without backticks.
func TestArgument(t *testing.T) {
	texts := []string{
		"", "plain", "$lib", "$(echo x)", "`echo x`", "it's", `say "hi"`, `back\slash`, "two words", "two  spaces", "*", "~", "a;b",
		"#1", "a&b|c>d", "{a,b}", "!!", "=ls", "größe", "line\nbreak", "tab\t1", "-n\t100% 'x' \\n", "left\u202eright", "\xff",
	}
	command := `printf '%s\000'`
	for _, text := range texts {
		command += " " + Argument(text)
	}
	shown := strings.ReplaceAll(strings.Join(strings.Fields(Line(command)), " "), "`", "")
	for _, shell := range []string{"sh", "bash"} {
		if _, err := exec.LookPath(shell); err != nil && shell != "sh" {
			continue
		}
		run := exec.CommandContext(t.Context(), shell, "-c", shown)
		run.Dir = t.TempDir()
		out, err := run.Output()
		if want := strings.Join(texts, "\x00") + "\x00"; err != nil || string(out) != want {
			t.Errorf("%s: %v\ngot  %q\nwant %q", shell, err, out, want)
		}
	}
}
