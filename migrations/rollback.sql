-- The step from today's tables back to those of the previous release. It must lose nothing.

-- weir:after-objects

DROP VIEW weir.applied_source;
