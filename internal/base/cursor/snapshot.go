package cursor

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
)

// Snapshot is a Postgres snapshot (pg_snapshot), which says which transactions had ended. A pass reads the rows that
// became visible between two of them.
//
// Invariant: Xmin <= each of Running < Xmax. All below Xmin have ended, and all from Xmax on have not.
type Snapshot struct {
	Xmin, Xmax uint64
	Running    []uint64
}

// Scan implements sql.Scanner for Postgres' text, such as 735:737:735.
func (s *Snapshot) Scan(value any) error {
	text, _ := value.(string)
	parts := strings.Split(text, ":")
	if len(parts) != 3 {
		return fmt.Errorf("snapshot: need xmin:xmax:running, got %q", text)
	}
	var ids []uint64
	for id := range strings.SplitSeq(strings.TrimSuffix(strings.Join(parts, ","), ","), ",") {
		n, err := strconv.ParseUint(id, 10, 63)
		if err != nil {
			return fmt.Errorf("snapshot %q: %w", text, err)
		}
		ids = append(ids, n)
	}
	*s = Snapshot{ids[0], ids[1], ids[2:]}
	return nil
}

func (s Snapshot) String() string { return fmt.Sprintf("%d:%d:%s", s.Xmin, s.Xmax, List(s.Running)) }

// Before returns a snapshot that says of transactions below x what s says, and of all others that they haven't ended.
func (s Snapshot) Before(x uint64) Snapshot {
	if x >= s.Xmax {
		return s
	}
	running := slices.Clone(s.Running)
	running = slices.DeleteFunc(running, func(id uint64) bool { return id >= x })
	return Snapshot{slices.Min(append([]uint64{x}, running...)), x, running}
}

// Ending returns s with those transactions ended.
func (s Snapshot) Ending(ids []uint64) Snapshot {
	s.Running = slices.DeleteFunc(slices.Clone(s.Running), func(id uint64) bool { return slices.Contains(ids, id) })
	return s
}

// Keeping returns s with those transactions still running. They are below xmax, and have ended.
func (s Snapshot) Keeping(ids []uint64) Snapshot {
	s.Running = slices.Sorted(slices.Values(slices.Concat(s.Running, ids)))
	s.Xmin = slices.Min(append([]uint64{s.Xmin}, ids...))
	return s
}

// List writes ids as Postgres reads them in arrays and snapshots.
func List(ids []uint64) string {
	texts := make([]string, len(ids))
	for i, id := range ids {
		texts[i] = strconv.FormatUint(id, 10)
	}
	return strings.Join(texts, ",")
}
