package daemon

import (
	"context"
	"slices"
	"time"

	"github.com/weir-relay/weir/home"
	"github.com/weir-relay/weir/internal/core/job"
	"github.com/weir-relay/weir/relay/schedule"
)

// shares divides each lane's rate among the processes of several databases, which have no database in common to agree in.
// Each database brings an equal part, and the relays on it divide that. Within a process, any database may use the whole share.
type shares struct {
	served sites
	lanes  []share

	turn int
	read int // how many relays keep has found itself
}

type share struct {
	*schedule.Rate
	whole float64 // the part of the databases that this process serves
}

// shareRates gives the lanes of all sites one rate for each name, and returns the job that adjusts the rates. It leaves
// those of a single database as they are.
func (p *process) shareRates() []job.Job {
	if len(p.All) == 1 {
		return nil
	}
	s := &shares{served: p.served}
	part := float64(len(p.served)) / float64(len(p.All))
	for i, lane := range p.served[0].sending {
		shared := &schedule.Rate{}
		if whole := lane.Exporter.Limits().Rate * part; whole > 0 {
			shared = schedule.NewRate(whole / 2) // until the others are counted, a standby is assumed
			s.lanes = append(s.lanes, share{shared, whole})
		}
		for _, one := range p.served {
			one.sending[i].Rate = shared
		}
	}
	const every = 500 * time.Millisecond
	if len(s.lanes) == 0 {
		return nil
	}
	return []job.Job{{First: every, Every: every, Within: time.Second, Run: job.Infallible(s.keep)}}
}

// keep adjusts the rates to the number of relays. A relay reads the list of relays only twice a minute. So while a rate
// is used up, keep reads it too, in one database after the other.
func (s *shares) keep(ctx context.Context) {
	if slices.ContainsFunc(s.lanes, share.Spent) {
		if relays, err := home.Relays(ctx, s.served[s.turn%len(s.served)].Pool); err == nil {
			s.read = max(s.read, len(relays))
		}
	}
	relays := s.read
	for _, one := range s.served {
		if r := one.now.Load().relay; r != nil {
			relays = max(relays, len(r.Relays()))
		}
	}
	s.turn++
	if s.turn%readLasts == 0 {
		s.read = 0
	}
	for _, l := range s.lanes {
		if relays > 0 {
			l.Set(l.whole / float64(relays))
		}
	}
}

// readLasts is for how many turns a number of relays counts that keep has read itself.
const readLasts = 60
