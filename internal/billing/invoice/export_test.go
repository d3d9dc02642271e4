package invoice

import "time"

// PauseAfter shortens the time for which a round works.
func (k *Keeper) PauseAfter(d time.Duration) { k.worksFor = d }

// LimitItems lowers how many items a round reads in one portion, and holds in memory.
func (k *Keeper) LimitItems(n int) { k.mostItems = n }
