-module(callsign_roster_tests).

-export([at/1, learned/1, list/2, learn/3]).

-include_lib("eunit/include/eunit.hrl").

-define(CLUSTER, <<"e470487619e541254d280c03376980c4">>).
-define(OTHER_CLUSTER, <<"00000000000000000000000000000001">>).

one_address_is_enough_test() ->
    ?assertEqual(<<"0">>, callsign_roster:version(at(1), new([1]))),
    Roster = learn(at(1), list(1, [1, 2, 3, 3]), new([1])),
    ?assertEqual([at(1), learned(2), learned(3)], callsign_roster:endpoints(Roster)),
    ?assertEqual([at(1)], callsign_roster:homes(Roster)).

a_list_replaces_the_learned_endpoints_test() ->
    #{version := Version} = List = list(2, [1, 2, 4]),
    Roster = learn(learned(2), List, informed([1])),
    ?assertEqual([learned(2), learned(4)], callsign_roster:learned(Roster)),
    ?assertEqual(Version, callsign_roster:version(at(1), Roster)),
    ?assertEqual(Version, callsign_roster:version(learned(4), Roster)).

a_balancer_teaches_nothing_and_gets_its_own_version_test() ->
    #{version := Version} = List = list(1, [1, 2]),
    Balanced = learn(at(9), List, new([9, 1])),
    ?assertEqual([], callsign_roster:learned(Balanced)),
    Roster = learn(at(1), list(none, [2, 3]), Balanced),
    ?assertEqual(Version, callsign_roster:version(at(9), Roster)),
    ?assertEqual([at(9)], callsign_roster:homes(Roster)).

a_name_for_a_member_is_direct_test() ->
    Name = callsign_config:member(<<"replica.test:8101">>),
    Roster = callsign_roster:new([Name], false),
    Learn = fun(Ip) -> callsign_roster:learn(Name, json(list(1, [1])), #{Name => [Ip]}, Roster) end,
    ?assertEqual([learned(1)], callsign_roster:learned(Learn({127, 0, 0, 1}))),
    ?assertEqual([], callsign_roster:learned(Learn({127, 0, 0, 9}))).

another_address_of_a_member_counts_until_that_is_removed_test() ->
    Roster = learn(at(9), (list(1, [1, 2]))#{local := address(9)}, new([9])),
    ?assertEqual([], callsign_roster:former(Roster)),
    ?assertEqual([at(9)], callsign_roster:former(learn(learned(2), list(2, [2]), Roster))).

a_translated_address_reports_its_own_removal_test() ->
    Roster = learn(at(1), (list(none, [2]))#{local := address(9)}, informed([1])),
    ?assertEqual([learned(2)], callsign_roster:homes(Roster)).

learned_endpoints_are_homes_only_without_a_given_member_test() ->
    Some = learn(learned(3), list(3, [2, 3]), informed([1, 2])),
    ?assertEqual([at(2)], callsign_roster:homes(Some)),
    None = learn(learned(3), list(3, [3]), Some),
    ?assertEqual([learned(3)], callsign_roster:homes(None)),
    ?assertEqual([at(1), at(2)], callsign_roster:former(None)),
    ?assertEqual([at(1)], callsign_roster:homes(learn(learned(3), list(3, [1, 3]), None))).

only_a_move_changes_the_cluster_test() ->
    Roster = informed([1, 9]),
    Other = (list(1, [1, 4]))#{cluster := ?OTHER_CLUSTER},
    ?assertEqual(Roster, learn(learned(2), Other, Roster)),
    ?assertEqual(Roster, learn(at(9), Other, Roster)),
    ?assertEqual(Roster, learn(at(1), Other, Roster)),
    Changed = callsign_roster:move([{at(1), json(Other)}], #{}, Roster),
    ?assertEqual(Changed, learn(at(1), list(1, [1, 2]), Changed)),
    ?assertEqual([(at(4))#{cluster => ?OTHER_CLUSTER}], callsign_roster:learned(Changed)),
    ?assertEqual(Changed, learn(learned(2), list(2, [1, 2]), Changed)).

a_balancer_names_the_own_cluster_test() ->
    ?assertEqual(?CLUSTER, callsign_roster:cluster(learn(at(9), list(1, [1]), new([9])))).

addresses_are_familiar_from_the_list_or_the_last_confirmation_test() ->
    Name = callsign_config:member(<<"replica.test:8101">>),
    At = fun(Numbers) -> #{Name => [{127, 0, 0, N} || N <- Numbers]} end,
    Empty = callsign_roster:new([Name, at(7)], false),
    First = callsign_roster:learn(Name, json(list(1, [1])), At([8]), Empty),
    Later = callsign_roster:learn(Name, json(list(1, [1, 2])), At([9]), First),
    ?assertEqual([true, true, true, false], callsign_roster:familiarity(At([2, 7, 8, 9]), Later)),
    Confirmed = callsign_roster:confirm(At([9]), Later),
    ?assertEqual([false, true], callsign_roster:familiarity(At([8, 9]), Confirmed)).

any_endpoint_with_tls_sets_the_scheme_test() ->
    Mixed = callsign_roster:new([at(1), (at(9))#{transport := ssl}], false),
    Roster = learn(at(1), list(1, [1, 2]), Mixed),
    ?assertMatch([#{transport := ssl}], callsign_roster:learned(Roster)).

a_plain_token_stays_on_loopback_test() ->
    List = (list(1, [1]))#{addresses := [address(1), <<"[::1]:1">>, <<"far.test:1">>]},
    Learned = fun(Given, HasToken) ->
        Roster = learn(hd(Given), List, callsign_roster:new(Given, HasToken)),
        [Authority || #{authority := Authority} <- callsign_roster:learned(Roster)]
    end,
    Both = ["[::1]:1", "far.test:1"],
    ?assertEqual(["[::1]:1"], Learned([at(1)], true)),
    ?assertEqual(Both, Learned([at(1)], false)),
    ?assertEqual(Both, Learned([(at(1))#{transport := ssl}], true)),
    ?assertEqual(Both, Learned([at(1), callsign_config:member(<<"other.test:1">>)], true)).

a_malformed_list_is_ignored_test() ->
    Roster = informed([1]),
    Good = list(1, lists:seq(1, 15)),
    ?assertNotEqual(Roster, learn(at(1), Good, Roster)),
    Addresses = ["", "a", "a:", "a:0", "a:65536", "http://a:1", "a:1/", "u@a:1", "a b:1", "a:1\n"],
    Lists = [
        list(1, lists:seq(1, 16)),
        list(1, []),
        Good#{addresses := [1]},
        Good#{version := <<"0123456789abcd\r\n">>},
        Good#{cluster := <<"a&b">>},
        Good#{self := null},
        maps:remove(local, Good)
        | [Good#{addresses := [address(1), list_to_binary(Text)]} || Text <- Addresses]
    ],
    [
        ?assertEqual({Text, Roster}, {Text, callsign_roster:learn(at(1), Text, #{}, Roster)})
     || Text <- [<<>>, <<"{">>, <<"[]">> | lists:map(fun json/1, Lists)]
    ].

new(Given) ->
    callsign_roster:new(lists:map(fun at/1, Given), false).

informed(Given) ->
    learn(at(1), list(1, [1, 2, 3]), new(Given)).

learn(From, List, Roster) ->
    callsign_roster:learn(From, json(List), #{}, Roster).

json(List) ->
    iolist_to_binary(callsign_codec:to_json(List)).

%% What replica `Self' sends; `none' is replica 1 after its removal.
list(none, Members) ->
    (list(1, Members))#{self := <<>>};
list(Self, Members) ->
    #{
        version => iolist_to_binary(io_lib:format("~16.16.0b", [erlang:phash2(Members)])),
        cluster => ?CLUSTER,
        addresses => lists:map(fun address/1, Members),
        self => address(Self),
        local => address(Self)
    }.

address(N) ->
    <<"127.0.0.", (integer_to_binary(N))/binary, ":8101">>.

at(N) ->
    callsign_config:member(address(N)).

learned(N) ->
    (at(N))#{cluster => ?CLUSTER}.
