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

// choose asks which of several choices is right, the first of which is the guess.
func (p *Proposal) choose[T any](about, text string, choices []T, describe func(T) Option) T {
	if len(choices) == 1 {
		return choices[0]
	}
	q := Question{About: about, Text: text}
	for _, choice := range choices {
		q.Options = append(q.Options, describe(choice))
	}
	return choices[p.decide(q)]
}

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
