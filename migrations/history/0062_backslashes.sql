-- +goose Up

-- A function's body is parsed with the caller's settings, and with standard_conforming_strings = off a backslash in a
-- regular expression is lost.

ALTER FUNCTION weir.final_of SET standard_conforming_strings = on;
ALTER FUNCTION weir.flaw SET standard_conforming_strings = on;
ALTER FUNCTION weir.guard SET standard_conforming_strings = on;
ALTER FUNCTION weir.imported_events SET standard_conforming_strings = on;
ALTER FUNCTION weir.note_escape SET standard_conforming_strings = on;
ALTER FUNCTION weir.read_time SET standard_conforming_strings = on;
ALTER FUNCTION weir.trim_windows SET standard_conforming_strings = on;
ALTER FUNCTION weir.value_problem SET standard_conforming_strings = on;
