-module(callsign_evidence_tests).

-include_lib("eunit/include/eunit.hrl").

-define(LISTED, [{"a", 1}, {"a", 2}]).
-define(B, {other, <<"b">>, [{"a", 1}]}).
-define(C, {other, <<"c">>, [{"c", 1}]}).
-define(REBUILT, {other, <<"b">>, [{"a", 3} | ?LISTED]}).
-define(NEW_NAMES, #{has_new_names => true}).
-define(SINCE(Time), {<<"b">>, Time}).

decisions_test_() ->
    Usual = #{
        learned => [silent],
        has_new_names => false,
        listed => ?LISTED,
        heard_at => 0,
        previous_at => 18000,
        now => 20000
    },
    [
        ?_assertEqual(Result, callsign_evidence:weigh(Survey#{given => Given}, Absence))
     || {Given, Facts, Absence, Result} <- rows(), Survey <- [maps:merge(Usual, Facts)]
    ].

rows() ->
    [
        {[own, silent], #{}, none, {stay, none}},
        {[silent], ?NEW_NAMES, ?SINCE(0), {stay, none}},
        %% The given addresses do not agree.
        {[unusable], ?NEW_NAMES, ?SINCE(0), {warn, none}},
        {[?B, ?B, own], ?NEW_NAMES, ?SINCE(0), {warn, none}},
        {[?B, ?B, ?C], ?NEW_NAMES, ?SINCE(0), {warn, none}},
        {[?REBUILT, silent, silent], ?NEW_NAMES, ?SINCE(0), {warn, none}},
        %% They agree.
        {[?B, silent], ?NEW_NAMES, none, {{move, names_moved}, none}},
        {[?B], #{has_new_names => true, learned => [own]}, none, {{move, names_moved}, none}},
        {[?REBUILT], #{}, none, {{move, replaced}, none}},
        {[?REBUILT], #{learned => [silent, own]}, ?SINCE(0), {warn, none}},
        {[?B], #{}, none, {warn, ?SINCE(20000)}},
        {[?B], #{}, ?SINCE(1), {warn, ?SINCE(1)}},
        {[?B], #{}, ?SINCE(0), {{move, gone}, none}},
        {[?B], #{previous_at => 0}, ?SINCE(0), {warn, ?SINCE(20000)}},
        {[?REBUILT], #{learned => [unasked]}, ?SINCE(0), {repeat, none}},
        {[?B], #{heard_at => 5}, ?SINCE(0), {warn, ?SINCE(5)}},
        {[?B], #{}, {<<"c">>, 0}, {warn, ?SINCE(20000)}}
    ].
