package home

import (
	"testing"
	"time"
)

// What each kind of copy changes was read off real servers; package relay's tests make them.
func TestJudge(t *testing.T) {
	now := time.Date(2026, 12, 1, 12, 0, 0, 0, time.UTC)
	home := Record{History: History{"71", "00000002", "16384"}, SeenAt: now.Add(-time.Minute)}
	here := Server{History: home.History, Now: now, Started: now.Add(-time.Hour)}
	edit := func(do func(r *Record, s *Server)) (Record, Server) {
		r, s := home, here
		do(&r, &s)
		return r, s
	}
	const day = 25 * time.Hour
	for _, tt := range []struct {
		what string
		name string
		do   func(r *Record, s *Server)
		want Kind
	}{
		{"no row", "", func(r *Record, _ *Server) { *r = Record{} }, Unrecorded},
		{"a template that no relay has seen", "", func(r *Record, s *Server) {
			r.SeenAt, s.History.Database = time.Time{}, "16500"
		}, Unattended},
		{"nothing differs", "", func(*Record, *Server) {}, Same},
		{"no relay yet, for long", "", func(r *Record, _ *Server) { r.SeenAt = time.Time{} }, Same},
		{"promoted", "", func(_ *Record, s *Server) { s.History.Timeline, s.Reason = "00000003", noTarget }, Failover},
		{"promoted long ago", "", func(r *Record, s *Server) {
			r.SeenAt, s.History.Timeline, s.Reason = now.Add(-day), "00000003", noTarget
		}, Failover},
		{"promoted, nobody can ask", "", func(_ *Record, s *Server) { s.History.Timeline = "00000003" }, Failover},
		{"another timeline after a day, nobody can ask", "", func(r *Record, s *Server) {
			r.SeenAt, s.History.Timeline = now.Add(-day), "00000003"
		}, Restore},
		{"restored to a time", "", func(_ *Record, s *Server) {
			s.History.Timeline, s.Reason = "00000003", "before 2026-11-30 12:00:00+00"
		}, Restore},
		{"restored onto a lower timeline", "", func(_ *Record, s *Server) {
			s.History.Timeline, s.Reason = "00000001", "before 2026-11-30 12:00:00+00"
		}, Restore},
		{"pg_upgrade", "", func(_ *Record, s *Server) { s.History = History{"72", "00000001", "16384"} }, Upgrade},
		{"pg_createsubscriber", "", func(_ *Record, s *Server) { s.History = History{"72", "00000003", "16384"} }, Dump},
		{"dump into a server that was set up by the same steps", "", func(r *Record, s *Server) {
			s.History, r.Copied = History{"72", "00000001", "16384"}, true
		}, Dump},
		{"dump back into the server that was left after a failover", "", func(r *Record, s *Server) {
			s.History.Timeline, r.Copied = "00000001", true
		}, Dump},
		{"dump back into the original of a base backup", "", func(r *Record, _ *Server) { r.Copied = true }, Dump},
		{"dump of one that no relay has seen", "", func(r *Record, _ *Server) { r.Copied, r.SeenAt = true, time.Time{} }, Unattended},
		{"dump into another server", "", func(r *Record, s *Server) {
			s.History, r.Copied = History{"72", "00000001", "16500"}, true
		}, Dump},
		{"template", "", func(_ *Record, s *Server) { s.History.Database = "16500" }, Template},
		{"another name", "staging", func(r *Record, _ *Server) { r.Name = "production" }, Renamed},
		{"a first name", "production", func(*Record, *Server) {}, Same},
		{"a volume of yesterday", "", func(r *Record, s *Server) { r.SeenAt = now.Add(-day) }, Rewound},
		{"a volume of an hour ago", "", func(r *Record, s *Server) { r.SeenAt, s.Started = now.Add(-time.Hour), now.Add(-time.Minute) }, Rewound},
		{"the machine was started anew", "", func(r *Record, s *Server) { r.SeenAt, s.Started = now.Add(-10*time.Minute), now.Add(-time.Minute) }, Same},
		{"a volume that was rolled back under a living relay", "", func(r *Record, s *Server) { s.Attended = r.SeenAt.Add(time.Second) }, Rewound},
		{"rows from elsewhere, and no relay yet", "", func(r *Record, s *Server) { r.SeenAt, s.Foreign = time.Time{}, true }, Dump},
		{"no relay since yesterday, on a server that went on", "", func(r *Record, s *Server) {
			r.SeenAt, s.Started = now.Add(-day), now.Add(-2*day)
		}, Same},
		{"no relay since yesterday, producers went on", "", func(r *Record, s *Server) {
			r.SeenAt, s.Served = now.Add(-day), true
		}, Same},
	} {
		r, s := edit(tt.do)
		if got := Judge(r, s, tt.name, 23*time.Hour); got != tt.want {
			t.Errorf("%s: want %q, got %q", tt.what, tt.want, got)
		}
	}
}
