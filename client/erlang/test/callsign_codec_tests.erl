-module(callsign_codec_tests).

-include_lib("eunit/include/eunit.hrl").

%% Nodes of different releases would both get a name if these changed.
keys_never_change_test() ->
    Keys = [
        {<<"shard/7 ä"/utf8>>, <<"shard/7 ä"/utf8>>},
        {counter, <<":counter">>},
        {<<":counter">>, <<":\"%3Acounter\"">>},
        {{'Elixir.My.Worker', -7, '7'}, <<":{Elixir.My.Worker,-7,'7'}">>},
        {[$a, <<0, 255>> | b], <<":[97,\"%00%FF\"|b]">>},
        {#{z => [], a => <<>>}, <<":#{a=>\"\",z=>[]}">>},
        {1.5, <<":<83463FF8000000000000>">>}
    ],
    ?assertEqual(Keys, [{Name, callsign_codec:key(Name)} || {Name, _} <- Keys]).

%% Otherwise a pod would take a neighbour with the same pid for its own previous run.
only_the_system_host_identifies_a_process_test() ->
    ok = callsign_codec:init(),
    true = os:putenv("CALLSIGN_HOLDER_HOST", "machine"),
    try
        #{attributes := Own} = callsign_codec:this_node(),
        ?assertMatch(#{<<"callsign.host">> := <<"machine">>}, Own),
        OsPid = list_to_integer(os:getpid()),
        ?assertEqual(OsPid, os_process(Own)),
        ?assertEqual(elsewhere, os_process(Own#{<<"erlang.host">> := <<"another-pod">>})),
        {System, Others} = maps:take(<<"erlang.host">>, Own),
        ?assertEqual(elsewhere, os_process(Others#{<<"callsign.host">> := System}))
    after
        os:unsetenv("CALLSIGN_HOLDER_HOST")
    end.

os_process(Attributes) ->
    callsign_codec:os_process(#{<<"node">> => #{<<"attributes">> => Attributes}}).

a_fun_is_no_name_test() ->
    ?assertError(badarg, callsign_codec:key({a, fun lists:sort/1})).

different_terms_have_different_keys_test_() ->
    {timeout, 60, fun() ->
        rand:seed(exsss, 42),
        Terms = [term(3) || _ <- lists:seq(1, 5000)],
        Keys = maps:from_list([{Term, callsign_codec:key(Term)} || Term <- Terms]),
        ?assertEqual(map_size(Keys), length(lists:usort(maps:values(Keys)))),
        ?assertEqual([], [Key || Key <- maps:values(Keys), byte_size(Key) > 1024])
    end}.

term(0) ->
    Text = <<<<(pick("a1,:'\"%{}[]|-\0"))>> || _ <- lists:seq(2, rand:uniform(4))>>,
    pick([Text, binary_to_atom(Text), binary:copy(Text, 400), 1, -1, 1.0, <<1:3>>, self()]);
term(Depth) ->
    Items = [term(rand:uniform(Depth) - 1) || _ <- lists:seq(2, rand:uniform(3))],
    pick([term(0), Items, Items ++ term(0), list_to_tuple(Items), maps:from_keys(Items, term(0))]).

pick(Choices) ->
    lists:nth(rand:uniform(length(Choices)), Choices).
