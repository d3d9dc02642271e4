package cursor

import "testing"

func TestSnapshot(t *testing.T) {
	var s Snapshot
	if err := s.Scan("735:740:735,738"); err != nil {
		t.Fatal(err)
	}
	for want, got := range map[string]Snapshot{
		"735:740:735,738":     s.Before(900),
		"735:737:735":         s.Before(737),
		"730:730:":            s.Before(730),
		"735:740:738":         s.Ending([]uint64{735}),
		"700:740:700,735,738": s.Keeping([]uint64{700}),
	} {
		if got.String() != want {
			t.Errorf("want %s, got %s", want, got)
		}
	}
	for _, bad := range []any{nil, "", "1:2", "1::", "::", "1:2:x"} {
		if err := s.Scan(bad); err == nil {
			t.Errorf("%v is taken as %s", bad, s)
		}
	}
}
