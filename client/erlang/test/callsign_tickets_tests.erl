%% The record of tickets, without a cluster.
-module(callsign_tickets_tests).

-include_lib("eunit/include/eunit.hrl").

-import(callsign_tickets, [has_waiters/1, release/2]).

-define(WAITING, #{<<"state">> => <<"waiting">>}).
-define(HELD, #{<<"state">> => <<"held">>, <<"token">> => 7}).

waiters_count_until_the_last_is_released_test() ->
    Holding = acquire(1, ?HELD, callsign_tickets:new(1)),
    ?assertNot(has_waiters(Holding)),
    Two = acquire(3, ?WAITING, acquire(2, ?WAITING, Holding)),
    One = release(2, release(1, Two)),
    ?assert(has_waiters(One)),
    ?assertNot(has_waiters(release(3, One))).

a_granted_or_lost_ticket_is_no_waiter_test() ->
    Waiting = acquire(1, ?WAITING, callsign_tickets:new(1)),
    ?assert(has_waiters(audit([?WAITING], Waiting))),
    ?assertNot(has_waiters(audit([?HELD], Waiting))),
    ?assertNot(has_waiters(audit([], Waiting))).

a_dismissed_grant_is_proven_and_kept_until_its_release_test() ->
    Holding = acquire(1, ?HELD, callsign_tickets:new(1)),
    Dismissed = audit([#{<<"state">> => <<"lost">>, <<"token">> => 7}], Holding),
    ?assert(callsign_tickets:is_proven(#{<<"lost">> => 1}, Dismissed)),
    ?assertNot(callsign_tickets:has_releases(Dismissed)),
    ?assertMatch(#{release := [#{token := 7}]}, callsign_tickets:batch(release(1, Dismissed))).

singletons_share_requests_only_with_each_other_test() ->
    [First, Third] = [callsign_codec:reservation_id() || _ <- [1, 3]],
    Queue = fun({Ref, Id}, T) -> callsign_tickets:acquire(Ref, {<<Ref>>, Id}, queue, T) end,
    Mixed = lists:foldl(Queue, callsign_tickets:new(1), lists:enumerate([First, 2, Third])),
    ?assert(callsign_tickets:is_for_singletons(Mixed)),
    ?assertMatch(#{acquire := [#{name := <<1>>}, #{name := <<3>>}]}, callsign_tickets:batch(Mixed)),
    Response = #{<<"release">> => [], <<"acquire">> => [?WAITING, ?HELD]},
    {Events, Rest} = callsign_tickets:settle(Response, Mixed),
    ?assertEqual([{3, {granted, 7}}], Events),
    ?assertNot(callsign_tickets:is_for_singletons(Rest)),
    ?assertMatch(#{acquire := [#{name := <<2>>}]}, callsign_tickets:batch(Rest)).

acquire(Id, Result, Tickets) ->
    Queued = callsign_tickets:acquire(Id, {<<"a">>, Id}, queue, Tickets),
    Response = #{<<"release">> => [], <<"acquire">> => [Result]},
    {_Events, Settled} = callsign_tickets:settle(Response, Queued),
    Settled.

audit(States, Tickets) ->
    Ticket = #{<<"name">> => <<"a">>, <<"process_id">> => 1, <<"env_id">> => 1},
    Items = [maps:merge(Ticket, State) || State <- States],
    {_Events, Audited} = callsign_tickets:audit(Items, Tickets),
    Audited.
