package sums

// Holder is an exporter that embeds Held, since its provider's sums can be read.
type Holder interface{ held() Source }

// Of returns an exporter's Source.
func Of(e Holder) Source { return e.held() }

// Held exports nothing, so a public type that embeds it shows its users no internal type.
type Held struct{ source Source }

// Hold returns what an exporter embeds.
func Hold(s Source) Held { return Held{s} }

func (h Held) held() Source { return h.source }
