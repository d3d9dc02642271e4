package experiments

import (
	"encoding/json"
	"io"
	"slices"
	"strings"
)

// Verdict says what a run has found out about an assumption.
type Verdict string

// The verdicts.
const (
	Holds      Verdict = "holds"
	Differs    Verdict = "differs"
	NotChecked Verdict = "not checked"
)

// Result is the verdict on one assumption.
type Result struct {
	Name       string  `json:"name"`
	Assumption string  `json:"assumption"`
	Verdict    Verdict `json:"verdict"`
	Detail     string  `json:"detail,omitempty"` // what Stripe did, or why that isn't known
	Effect     string  `json:"effect,omitempty"` // on a bill; only if it differs
	// Avoided reports that weir doesn't rely on the assumption with the lane's settings, so no verdict fails the run.
	Avoided bool `json:"avoided,omitempty"`

	pending bool // waiting may decide it
	excused bool // the run may pass although it isn't checked
}

// Report is what a run has found.
type Report struct {
	Results   []Result `json:"assumptions"`
	Leftovers []string `json:"leftovers,omitempty"` // what couldn't be cleaned up
	Replies   []Reply  `json:"-"`
	// Interrupted reports that the run was ended from outside, as by Ctrl-C.
	Interrupted bool `json:"interrupted,omitempty"`
}

// markInterrupted sets Interrupted, and takes back the advice to wait longer.
func (r *Report) markInterrupted() {
	r.Interrupted = true
	for i, result := range r.Results {
		if seen, found := strings.CutSuffix(result.Detail, waitLonger); found {
			r.Results[i].Detail = seen + " Then the test was interrupted."
		}
	}
}

// Count returns how many assumptions have the verdict.
func (r *Report) Count(v Verdict) (n int) {
	for _, result := range r.Results {
		if result.Verdict == v {
			n++
		}
	}
	return n
}

// Broken returns how many assumptions differ although the lane relies on them.
func (r *Report) Broken() (n int) {
	for _, result := range r.Results {
		if result.Verdict == Differs && !result.Avoided {
			n++
		}
	}
	return n
}

// SawUsage reports whether Stripe's sums have shown any of the usage. If not, the run proves nothing about a bill.
func (r *Report) SawUsage() bool {
	return slices.ContainsFunc(r.Results, func(result Result) bool {
		return result.Name == eventCounted && result.Verdict == Holds
	})
}

// Unproven returns the names of the assumptions that protect a bill and weren't checked, unless only a permission was
// missing.
func (r *Report) Unproven() (names []string) {
	for _, result := range r.Results {
		if result.Verdict == NotChecked && !result.excused {
			names = append(names, result.Name)
		}
	}
	return names
}

// Unfinished reports whether more time might have decided an assumption that the lane relies on.
func (r *Report) Unfinished() bool {
	return slices.ContainsFunc(r.Results, func(result Result) bool { return result.pending && !result.Avoided })
}

func anyPending(results []Result) bool {
	return slices.ContainsFunc(results, func(r Result) bool { return r.pending })
}

// Save writes the report and the replies as JSON, without secrets.
func (r *Report) Save(w io.Writer, version string) error {
	saved := struct {
		Version string `json:"weir"`
		*Report
		Replies []Reply `json:"replies"`
	}{Version: version, Report: r, Replies: r.Replies}
	text, err := json.MarshalIndent(saved, "", "  ")
	if err != nil {
		return err
	}
	_, err = w.Write(append(Redact(text), '\n'))
	return err
}
