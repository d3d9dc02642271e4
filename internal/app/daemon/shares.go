package daemon

import (
	"context"
	"time"

	"github.com/weir-relay/weir/internal/delivery/job"
	"github.com/weir-relay/weir/internal/delivery/schedule"
)

// share is the part of a lane's rate that one process has among several databases, which have no database in common to
// agree in. Each database brings an equal part to the process that sends its items. There, any database may use all parts.
type share struct {
	lane string
	rate *schedule.Rate
	part float64 // of one database
}

// shareRates gives the lanes of all sites one rate for each name, and returns the job that adjusts the rates. It leaves
// those of a single database as they are.
func (p *process) shareRates() []job.Job {
	if len(p.All) == 1 {
		return nil
	}
	var shares []share
	shared := func(lane string, whole float64) *schedule.Rate {
		if whole <= 0 {
			return &schedule.Rate{}
		}
		s := share{lane: lane, part: whole / float64(len(p.All))}
		s.rate = schedule.NewRate(s.part * float64(len(p.served)))
		shares = append(shares, s)
		return s.rate
	}
	for _, lane := range p.served[0].sending {
		rate := shared(lane.Name, lane.Exporter.Limits().Rate)
		for _, one := range p.served {
			ties := one.ties[lane.Name]
			ties.Rate = rate
			one.ties[lane.Name] = ties
		}
	}
	if len(shares) == 0 {
		return nil
	}
	const every = 500 * time.Millisecond
	return []job.Job{{First: every, Every: every, Run: job.Infallible(func(context.Context) {
		for _, s := range shares {
			s.rate.Set(s.part * float64(max(1, p.served.sending(s.lane))))
		}
	})}}
}

// sending returns in how many of the databases the process doesn't leave a lane to another relay.
func (all sites) sending(lane string) (databases int) {
	for _, one := range all {
		if r := one.now.Load().relay; r == nil || !r.StandsBy(lane) {
			databases++
		}
	}
	return databases
}
