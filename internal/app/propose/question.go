package propose

// Question is a guess for which the evidence is weak.
type Question struct {
	About   string   `json:"about"` // table, rows, meters, tenant, customer or time_zone
	Text    string   `json:"text"`
	Options []Option `json:"options"` // the first is the guess
}

// Option is a possible answer.
type Option struct {
	Flags string `json:"flags"` // those of weir init that give it
	Text  string `json:"text"`
}

// option describes the answers that are set in a.
func option(a Answers, text string) Option { return Option{Flags: a.flags(), Text: text} }

// decide returns the index of the option that a person chooses. If nobody answers, it takes the guess, and the proposal
// says that it is unsure.
func (p *Proposal) decide(q Question) int {
	if p.site.Ask != nil {
		if chosen, answered := p.site.Ask(q); answered {
			return chosen
		}
	}
	p.Unsure = append(p.Unsure, q)
	return 0
}
