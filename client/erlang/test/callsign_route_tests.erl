-module(callsign_route_tests).

-import(callsign_roster_tests, [at/1, learned/1, list/2, learn/3]).

-include_lib("eunit/include/eunit.hrl").

only_homes_take_turns_test() ->
    ?assertEqual([at(2), at(1), at(2)], turns(3, route([1, 2, 3, 4]))).

a_reserve_is_used_until_it_fails_test() ->
    Route = update([1, 2, 3, 5], callsign_route:prefer(learned(3), route([1, 2, 3, 4]))),
    ?assertEqual([learned(3), at(2), at(1), at(2)], turns(4, Route)),
    ?assertEqual([learned(5), learned(3)], callsign_route:reserves(callsign_route:abandon(Route))).

a_dropped_endpoint_is_left_test() ->
    Route = update([1, 2], callsign_route:prefer(learned(3), route([1, 2, 3]))),
    ?assertEqual(at(2), callsign_route:present(Route)),
    ?assertNot(callsign_route:has(learned(3), Route)).

a_former_member_is_the_last_reserve_and_gets_no_spare_test() ->
    Route = route([1, 3]),
    ?assertEqual([at(1), at(1)], turns(2, Route)),
    ?assertEqual([learned(3), at(2)], callsign_route:reserves(Route)),
    ?assertEqual([learned(3)], callsign_route:alternatives(Route)).

route(Members) ->
    update(Members, callsign_route:new([at(2), at(1)])).

update(Members, Route) ->
    Initial = learn(at(1), list(1, [1, 2]), callsign_roster:new([at(1), at(2)], false)),
    callsign_route:update(learn(at(1), list(1, Members), Initial), Route).

turns(0, _Route) -> [];
turns(N, Route) -> [callsign_route:present(Route) | turns(N - 1, callsign_route:abandon(Route))].
