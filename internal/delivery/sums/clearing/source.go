package clearing

import (
	"time"

	"github.com/weir-relay/weir/internal/delivery/sums"
	"github.com/weir-relay/weir/internal/delivery/sums/lane"
	"github.com/weir-relay/weir/machine"
)

// Source is the settings of a lane as a sums.Source.
type Source lane.Config

// Clearer implements sums.Source. It takes DB, Exporter, Owner and Logger from the relay's lane.
func (s Source) Clearer(of sums.Lane) (sums.Clearer, error) {
	s.DB = of.DB
	s.Exporter = of.Name
	s.Owner = of.Owner
	s.Logger = of.Logger
	l, err := lane.New(lane.Config(s))
	if err != nil {
		return nil, err
	}
	return &Clearer{Lane: l, given: s}, nil
}

// Bills implements sums.Clearer.
func (r *Clearer) Bills(item *machine.Item) (time.Time, bool) {
	usage, sendable := r.Config.Records.Usage(item)
	return usage.At, sendable && usage.Cancels == nil
}

// Others implements sums.Clearer.
func (r *Clearer) Others() (others []sums.Other, every time.Duration) {
	if !r.First() {
		return nil, 0
	}
	for _, d := range r.Config.Databases[1:] {
		there := r.given
		there.Label = d.Label
		there.PeriodEnds = d.PeriodEnds
		of := sums.Lane{Name: there.Exporter, DB: d.DB, Owner: there.Owner, Logger: there.Logger}
		others = append(others, sums.Other{Label: d.Label, DB: d.DB, Clearer: func() (sums.Clearer, error) { return there.Clearer(of) }})
	}
	return others, r.Config.Interval
}
