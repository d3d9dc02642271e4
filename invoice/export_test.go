package invoice

import "time"

// PauseAfter shortens the time for which a round works.
func (k *Keeper) PauseAfter(d time.Duration) { k.worksFor = d }
