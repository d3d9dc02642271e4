package bench

func (l *Latency) Miss() { l.Met = false }
func (p *Poison) Miss()  { p.Met = false }
func (k *HotKey) Miss()  { k.Met = false }
func (i *Idle) Miss()    { i.Met = false }
func (u *Usage) Miss()   { u.Met = false }
