package releases

import (
	"errors"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/weir-relay/weir/internal/app/config"
	"github.com/weir-relay/weir/internal/app/destinations"
	"github.com/weir-relay/weir/internal/base/sorted"
)

// difference is a value that settings of earlier releases are meant to have lost.
type difference struct {
	releases []string
	setting  string // a regular expression for its whole path
	was, now string
	why      string
}

// withoutRoutes lists the releases up to LastWithoutRoutes.
var withoutRoutes = commits[:slices.Index(commits, LastWithoutRoutes)+1]

// intended lists them. Users must hear of each: add it to the changelog.
var intended = []difference{
	{
		releases: []string{first, second},
		setting:  `reconcile\.enabled`,
		was:      "false",
		now:      "true",
		why:      "Only the provider's sums show that it has dropped an item. If the key may not read them, weir only warns.",
	},
	{
		releases: []string{second},
		setting:  `usage\.meters\.\w+\.max_series`,
		was:      "1000",
		now:      "0",
		why:      "0 is still 1000, except on a Stripe lane: Stripe accepts and then drops the events of more than 100 series.",
	},
	{
		releases: []string{second, third},
		setting:  `usage\.meters\.\w+\.every`,
		was:      "24h",
		now:      "0s",
		why:      "0 is still 24h, except for last, max and unique. Those are sent every five minutes, and add up to the same bill.",
	},
	{
		releases: []string{second, third},
		setting:  `lanes\.\w+\.webhook\.concurrency`,
		was:      "32",
		now:      "0",
		why:      "0 begins with 3 calls and follows the receiver, since 32 at once made a slow receiver time out and get repeats.",
	},
	{
		releases: []string{eighth},
		setting:  `lanes\.\w+\.horizon`,
		was:      "168h",
		now:      "23h",
		why:      "A wrong result is corrected: a receiver that bills, and forgets identifiers after a day, billed a late repeat again.",
	},
	{
		releases: commits[slices.Index(commits, FirstWithTables) : slices.Index(commits, lastWithoutPacks)+1],
		setting:  `usage\.merge_after`,
		was:      "0s",
		why:      "The setting is gone: relays pack all finished items of lanes that bill.",
	},
	{
		releases: withoutRoutes,
		setting:  `lanes\.\w+\.stripe\.stream`,
		was:      "false",
		now:      "auto",
		why:      "With single calls alone, a lane fell behind for ever once a customer made over five events a second.",
	},
	{
		releases: withoutRoutes[1:],
		setting:  `lanes\.\w+\.kafka\.tls`,
		was:      "false",
		now:      "auto",
		why:      "A leak is closed: a password went to a broker on another host in the clear.",
	},
	{
		releases: withoutRoutes[slices.Index(commits, eighth):],
		setting:  `lanes\.\w+\.webhook\.reject_statuses`,
		was:      "400, 413, 422",
		now:      "auto",
		why:      "auto is still these three, except in a lane with an order, where later items overtook a rejected one.",
	},
}

// renamed gives the first release's settings the names that the changelog tells its users to write.
var renamed = strings.NewReplacer(
	"policy.attempts", "policy.max_attempts",
	"policy.backoff_cap", "policy.backoff_max",
	"replication.fuse", "replication.max_retained_wal",
	"reconcile.reads_per_hour", "reconcile.requests_per_hour",
	"reconcile.settle_delay", "reconcile.grace",
	"stripe.calls", "stripe.concurrency",
	"stripe.stream_address", "stripe.stream_url",
	"mapping.accepts", "mapping.accepted_versions",
	"chat.since", "chat.cutover",
)

// Settings that nobody has changed keep their meaning after an upgrade from any release.
func TestUnchangedSettingsKeepTheirValues(t *testing.T) {
	recorded := readRecord(t)
	today := loadSamples(t)
	met := make([][]string, len(intended)) // the releases in which each difference was found
	for _, commit := range commits {
		if len(recorded[commit]) == 0 {
			t.Errorf("%s lacks release %s: write it as README.md says", recordFile, commit)
		}
		for key, was := range sorted.Map(recorded[commit]) {
			name, path, _ := strings.Cut(key, " ")
			if commit == first {
				path = renamed.Replace(path)
			}
			now, same := today[name].compare(path, was)
			if same {
				continue
			}
			i := slices.IndexFunc(intended, func(d difference) bool { return d.covers(commit, path, was, now) })
			if i < 0 {
				t.Errorf("in %s.yaml, %s was %q in release %s, and is %q now: restore it, or list it as intended",
					name, path, was, commit, now)
				continue
			}
			met[i] = append(met[i], commit)
		}
	}

	for i, d := range intended {
		if unmet := missing(d.releases, met[i]); len(unmet) > 0 || d.why == "" {
			t.Errorf("the intended difference of %s lacks its reason, or doesn't occur in %q", d.setting, unmet)
		}
	}
	for name := range today {
		if _, has := recorded[Latest()][name+" policy.lease"]; !has {
			t.Errorf("%s lacks the sample %s: write it as README.md says", recordFile, name)
		}
	}
}

func (d difference) covers(commit, path, was, now string) bool {
	return slices.Contains(d.releases, commit) && was == d.was && now == d.now &&
		regexp.MustCompile("^(?:"+d.setting+")$").MatchString(path)
}

// sample is a file of settings as this program reads it.
type sample struct {
	file   string
	values map[string]string // by path
}

func loadSamples(t *testing.T) map[string]sample {
	all := map[string]sample{}
	for name, file := range samples(t) {
		loaded, err := config.Load(config.Sources{Types: destinations.Types(), File: file})
		if err != nil {
			t.Fatalf("%s.yaml: %v", name, err)
		}
		s := sample{file: file, values: map[string]string{}}
		for _, setting := range loaded.Settings() {
			s.values[setting.Path] = setting.Value
		}
		all[name] = s
	}
	return all
}

// compare returns today's value of a release's setting, and whether that means what the release's value did.
func (s sample) compare(path, was string) (now string, same bool) {
	now, known := s.values[path]
	if known && now == was {
		return now, true
	}
	// The value may have another spelling, which setting it shows.
	given := config.Flag{Name: "--set", Path: path, Value: was}
	loaded, err := config.Load(config.Sources{Types: destinations.Types(), File: s.file, Flags: []config.Flag{given}})
	if refused, ok := errors.AsType[*config.Error](err); ok { // an empty time is only shown, and can't be set
		now, known = s.values[refused.Path]
		return now, known && now == was
	}
	for _, setting := range loaded.Settings() {
		if loaded.Origin(setting.Path).Place == given.Name {
			return s.values[setting.Path], s.values[setting.Path] == setting.Value
		}
	}
	return now, false
}
