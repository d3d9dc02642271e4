package count

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
)

// snapshot is a Postgres snapshot (pg_snapshot), which says which transactions had ended. A cut counts the rows that
// became visible between two of them.
//
// Invariant: xmin <= each of running < xmax. All below xmin have ended, and all from xmax on have not.
type snapshot struct {
	xmin, xmax uint64
	running    []uint64
}

// parseSnapshot parses Postgres' text, such as 735:737:735.
func parseSnapshot(text string) (s snapshot, err error) {
	parts := strings.Split(text, ":")
	if len(parts) != 3 {
		return s, fmt.Errorf("snapshot: need xmin:xmax:running, got %q", text)
	}
	var ids []uint64
	for _, id := range strings.Split(strings.TrimSuffix(strings.Join(parts, ","), ","), ",") {
		n, err := strconv.ParseUint(id, 10, 63)
		if err != nil {
			return s, fmt.Errorf("snapshot %q: %w", text, err)
		}
		ids = append(ids, n)
	}
	return snapshot{ids[0], ids[1], ids[2:]}, nil
}

func (s snapshot) String() string { return fmt.Sprintf("%d:%d:%s", s.xmin, s.xmax, list(s.running)) }

// before returns a snapshot that says of transactions below x what s says, and of all others that they haven't ended.
func (s snapshot) before(x uint64) snapshot {
	if x >= s.xmax {
		return s
	}
	running := slices.Clone(s.running)
	running = slices.DeleteFunc(running, func(id uint64) bool { return id >= x })
	return snapshot{slices.Min(append([]uint64{x}, running...)), x, running}
}

// ending returns s with those transactions ended.
func (s snapshot) ending(ids []uint64) snapshot {
	s.running = slices.DeleteFunc(slices.Clone(s.running), func(id uint64) bool { return slices.Contains(ids, id) })
	return s
}

// keeping returns s with those transactions still running. They are below xmax, and have ended.
func (s snapshot) keeping(ids []uint64) snapshot {
	s.running = slices.Sorted(slices.Values(slices.Concat(s.running, ids)))
	s.xmin = slices.Min(append([]uint64{s.xmin}, ids...))
	return s
}

// list writes ids as Postgres reads them in arrays and snapshots.
func list(ids []uint64) string {
	texts := make([]string, len(ids))
	for i, id := range ids {
		texts[i] = strconv.FormatUint(id, 10)
	}
	return strings.Join(texts, ",")
}
