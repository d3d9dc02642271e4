package kit

import (
	"bytes"
	"context"
	"encoding/json"
	"log/slog"
	"slices"
	"strings"

	"github.com/weir-relay/weir/internal/app/config"
	"github.com/weir-relay/weir/internal/base/logtap"
	"github.com/weir-relay/weir/internal/base/sanitize"
)

// advising are the JSON fields and log attributes whose text may name a command or a setting. See config.Config.Advise.
var advising = []string{"answer", "command", "fix", "hint", "mend", "text", "what"}

// AdviseJSON applies Advise to the advising fields of a JSON text, except in payloads.
func AdviseJSON(c *config.Config, text []byte) []byte {
	if c == nil || c.Label() == "" {
		return text
	}
	var out []byte
	done, tokens := 0, json.NewDecoder(bytes.NewReader(text))
	tokens.UseNumber()
	for {
		token, err := tokens.Token()
		if err != nil {
			return append(out, text[done:]...)
		}
		key, _ := token.(string)
		if rest := text[tokens.InputOffset():]; !bytes.HasPrefix(rest, []byte(":")) || !strings.Contains(key, "payload") && !slices.Contains(advising, key) {
			continue
		}
		var raw json.RawMessage
		var said string
		if tokens.Decode(&raw) != nil || !slices.Contains(advising, key) || json.Unmarshal(raw, &said) != nil || c.Advise(said) == said {
			continue
		}
		if advised, err := sanitize.JSON(c.Advise(said)); err == nil {
			end := int(tokens.InputOffset())
			out, done = append(append(out, text[done:end-len(raw)]...), bytes.TrimSpace(advised)...), end
		}
	}
}

// adviseLog applies Advise to the hints of a log, for the database that each line is about.
func adviseLog(all *config.Config) logtap.Func {
	return func(ctx context.Context, to slog.Handler, database string, r slog.Record) error {
		settings := all
		if slices.Contains(all.Labels(), database) {
			settings = all.For(database)
		}
		if settings.Label() == "" {
			return to.Handle(ctx, r)
		}
		advised := slog.NewRecord(r.Time, r.Level, r.Message, r.PC)
		for a := range r.Attrs {
			if a.Key == "error" || slices.Contains(advising, a.Key) {
				a.Value = slog.StringValue(settings.Advise(a.Value.Resolve().String()))
			}
			advised.AddAttrs(a)
		}
		return to.Handle(ctx, advised)
	}
}
