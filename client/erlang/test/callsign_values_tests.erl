%% Values, and the checkpoints of holders.
-module(callsign_values_tests).

-include_lib("eunit/include/eunit.hrl").

-import(callsign_fixture, [command/1, set_timeout/1]).

cluster_test_() ->
    callsign_fixture:tests(#{}, [
        fun conditions_decide/0,
        fun only_the_holder_writes_a_checkpoint/0,
        fun the_cluster_refuses_a_holder_that_does_not_know_of_its_loss/0,
        fun time_behind_other_writes_does_not_count/0,
        fun a_write_without_response_is_applied_once_or_unknown/0
    ]).

local_mode_test_() ->
    callsign_fixture:tests(#{mode => local}, [
        fun conditions_decide/0,
        fun only_the_holder_writes_a_checkpoint/0
    ]).

conditions_decide() ->
    Key = {shard, "../7"},
    Full = binary:copy(<<0, 255>>, 16384),
    ?assertEqual(not_found, callsign:get_value(Key)),
    {ok, First} = callsign:set_value(Key, Full, #{if_absent => true}),
    ?assertEqual({ok, Full, First}, callsign:get_value(Key)),
    ?assertExit({callsign, {refused, <<"body_too_large">>, _}}, callsign:set_value(Key, [Full, 0])),
    ?assertError(badarg, callsign:set_value(Key, <<>>, #{revision => First})),
    ?assertEqual(conflict, callsign:set_value(Key, <<>>, #{if_absent => true})),
    {ok, Second} = callsign:set_value(Key, <<>>, #{if_revision => First}),
    ?assertEqual({ok, <<>>, Second}, callsign:get_value(Key)),
    ?assertEqual(conflict, callsign:remove_value(Key, #{if_revision => First})),
    ?assertEqual(ok, callsign:remove_value(Key, #{if_revision => Second})),
    ?assertEqual(not_found, callsign:remove_value(Key)).

only_the_holder_writes_a_checkpoint() ->
    yes = callsign:register_name(counter, self()),
    ok = callsign:checkpoint(counter, <<"1">>),
    ok = callsign:unregister_name(counter),
    ?assertExit({callsign, not_holder}, callsign:checkpoint(counter, <<"2">>)),
    ?assertMatch({ok, <<"1">>, _}, callsign:get_value(counter)).

the_cluster_refuses_a_holder_that_does_not_know_of_its_loss() ->
    Work = fun() ->
        yes = callsign:register_name(<<"job">>, self()),
        sys:suspend(callsign_lease),
        command("remove $E job"),
        callsign:checkpoint(<<"job">>, <<"late">>)
    end,
    Reason = callsign_fixture:exit_reason(spawn_link(Work)),
    sys:resume(callsign_lease),
    ?assertEqual({callsign, not_holder}, Reason),
    ?assertEqual(not_found, callsign:get_value(<<"job">>)).

%% Each of the 16 workers needs about twice the timeout for its share.
time_behind_other_writes_does_not_count() ->
    command("sandbox latency 1 100"),
    set_timeout(3000),
    Work = fun(N) ->
        yes = callsign:register_name(N, self()),
        catch callsign:checkpoint(N, <<"state">>)
    end,
    ?assertEqual([ok], lists:usort(callsign_fixture:concurrently(Work, 480))).

a_write_without_response_is_applied_once_or_unknown() ->
    callsign_fixture:holder(writer),
    command("sandbox lose-response"),
    ?assertMatch({ok, _}, callsign:set_value(a, <<"1">>, #{if_absent => true})),
    command("sandbox pause 1"),
    set_timeout(1000),
    ?assertExit({callsign, {unknown, _}}, callsign:set_value(a, <<"2">>)),
    ?assertExit({callsign, {unavailable, _}}, callsign:get_value(a)).
