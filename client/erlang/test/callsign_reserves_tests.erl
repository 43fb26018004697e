-module(callsign_reserves_tests).

-import(callsign_reserves, [new/0, enlist/3, next/1, note_attempt/3, note_failure/3]).

-include_lib("eunit/include/eunit.hrl").

silences_do_not_add_up_test() ->
    Plan0 = enlist([c, a, b], 0, new()),
    ?assertEqual({0, c}, next(Plan0)),
    Plan1 = note_attempt(c, 500, Plan0),
    ?assertEqual({100, a}, next(Plan1)),
    Plan2 = note_attempt(a, 600, Plan1),
    ?assertEqual({100, b}, next(Plan2)),
    ?assertEqual({500, c}, next(note_attempt(b, 600, Plan2))).

enlisting_again_only_advances_an_untried_reserve_test() ->
    Plan = note_attempt(a, 500, enlist([a, b], 0, new())),
    ?assertEqual({10, b}, next(enlist([a, b], 10, Plan))),
    ?assertEqual({100, b}, next(enlist([a, b], 300, Plan))).

a_failed_reserve_is_retried_unless_it_was_dropped_test() ->
    Plan = note_attempt(a, 500, new()),
    ?assertEqual({50, a}, next(note_failure(a, 50, Plan))),
    ?assertEqual(none, next(note_failure(a, 50, enlist([], 0, Plan)))).
