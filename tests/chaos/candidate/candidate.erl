%% Takes short turns as a singleton, and prints the lines of main.go.
-module(candidate).
-export([main/0, start_link/1, init/1, enter/1]).

%% As in main.go.
-define(NAME, <<"reported">>).
-define(TTL_MS, 3000).
-define(STEP_MS, 20).
-define(STEPS, 5).
-define(FAILURE_PERCENT, 40).
-define(REST_MS_MAX, 1500).
%% Longer than restart_ms, so that the name leaves this node.
-define(REST_MS_MIN, 300).

main() ->
    ok = logger:remove_handler(default),
    ok = logger:add_handler(default, logger_std_h, #{config => #{type => standard_error}}),
    ok = application:set_env(callsign, ttl_ms, ?TTL_MS, [{persistent, true}]),
    {ok, _} = application:ensure_all_started(callsign, permanent),
    {ok, Supervisor} = supervisor:start_link(?MODULE, []),
    compete(Supervisor).

init([]) ->
    {ok, {#{}, []}}.

compete(Supervisor) ->
    Child = #{id => make_ref(), start => {?MODULE, start_link, [self()]}, restart => temporary},
    {ok, Singleton} = supervisor:start_child(Supervisor, callsign:singleton(?NAME, Child)),
    await(monitor(process, Singleton), []),
    timer:sleep(?REST_MS_MIN + rand:uniform(?REST_MS_MAX)),
    compete(Supervisor).

%% A singleton that loses its name waits again, so it can have several turns.
await(Monitor, Tokens) ->
    receive
        {token, Token} -> await(Monitor, [Token | Tokens]);
        {'DOWN', Monitor, _, _, _} -> [say(left, Token, time_ns()) || Token <- Tokens]
    end.

start_link(Main) ->
    proc_lib:start_link(?MODULE, enter, [Main]).

enter(Main) ->
    yes = callsign:register_name(?NAME, self()),
    Token = callsign:token(?NAME),
    Main ! {token, Token},
    proc_lib:init_ack({ok, self()}),
    [step(Token) || _ <- lists:seq(1, ?STEPS)],
    finish(Token, rand:uniform(100) =< ?FAILURE_PERCENT).

step(Token) ->
    Time = time_ns(),
    Token = callsign:token(?NAME),
    say(works, Token, Time),
    timer:sleep(?STEP_MS).

finish(Token, true) ->
    say(fails, Token, time_ns()),
    error({planned, "secret"});
finish(Token, false) ->
    say(succeeds, Token, time_ns()).

%% CLOCK_MONOTONIC
time_ns() ->
    {time, Time} = lists:keyfind(time, 1, erlang:system_info(os_monotonic_time_source)),
    erlang:convert_time_unit(Time, native, nanosecond).

say(Event, Token, Time) ->
    io:format("~s ~b ~b ~s 0~n", [Event, Token, Time, ?NAME]).
