%% The driver for tests/conformance. conftest.py in that directory describes its commands.
-module(callsign_driver).
-behaviour(supervisor).

-export([main/0, init/1, start_leader/1, lead/1, os_monotonic_ns/0]).

-define(STEP_MS, 20).

main() ->
    ok = io:setopts([binary, {encoding, unicode}]),
    ok = logger:remove_handler(default),
    ok = logger:add_handler(default, logger_std_h, #{config => #{type => standard_error}}),
    ok = application:load(callsign),
    run([unicode:characters_to_binary(Word) || Word <- init:get_plain_arguments()]),
    halt().

run([<<"many">>]) ->
    each_line(fun(Line) -> run_in(callsign_codec:from_json(Line)) end);
run([<<"settings">>]) ->
    case callsign_config:load() of
        ok -> print(settings());
        {error, Message} -> print(["refused ", Message])
    end;
run([<<"get">>, Name]) ->
    print(read_entry(Name));
run([Command | _] = Words) when Command =:= <<"put">>; Command =:= <<"set">> ->
    start(),
    print(try_call(Words));
run([<<"session">>, Ttl, _Address, _Zone]) ->
    start(Ttl),
    each_line(fun(Line) ->
        Words = [uri_string:percent_decode(Word) || Word <- string:lexemes(Line, " \n")],
        print(try_call(Words))
    end),
    ok = application:stop(callsign);
run([<<"locks">>, Ttl | _Node]) ->
    start(Ttl),
    print("ready"),
    each_line(fun(Line) -> callsign_lock_driver:call(string:lexemes(Line, " \n")) end),
    callsign_lock_driver:stop(),
    ok = application:stop(callsign);
run([<<"writes">>]) ->
    start(),
    print("ready"),
    each_line(fun(Line) -> print(write(string:lexemes(Line, " \n"))) end);
run([<<"watch">>, Prefix]) ->
    callsign_watch_driver:start(Prefix),
    start(),
    timer:sleep(infinity);
run([<<"lookups">>]) ->
    load_modules(),
    start(),
    print("ready"),
    each_line(fun(Line) -> spawn_link(fun() -> print(look_up(string:chomp(Line))) end) end);
run([<<"elect">>, Name, Ttl]) ->
    start(Ttl),
    {ok, _} = supervisor:start_link(?MODULE, Name),
    timer:sleep(infinity).

run_in([Directory, Variables, Words]) ->
    ok = file:set_cwd(Directory),
    [os:unsetenv(Name) || {"CALLSIGN_" ++ _ = Name, _} <- os:env()],
    maps:foreach(fun set_variable/2, Variables),
    run(Words).

set_variable(Name, Value) ->
    os:putenv(unicode:characters_to_list(Name), unicode:characters_to_list(Value)).

start(Ttl) ->
    ok = application:set_env(callsign, ttl_ms, binary_to_integer(Ttl)),
    start().

start() ->
    ok = application:set_env(callsign, timeout_ms, timeout_ms()),
    {ok, _} = application:ensure_all_started(callsign).

%% As a release does at its start. A node that lacks file descriptors cannot load a module.
load_modules() ->
    Files = filelib:wildcard("*.beam", filename:dirname(code:which(callsign))),
    Own = [list_to_atom(filename:rootname(File)) || File <- Files],
    ForMessages = [calendar, erl_posix_msg, io_lib_format, io_lib_pretty],
    ok = code:ensure_modules_loaded(ForMessages ++ Own).

timeout_ms() ->
    list_to_integer(os:getenv("DRIVER_TIMEOUT_MS", "60000")).

settings() ->
    Endpoints = lists:join(",", [url(Endpoint) || Endpoint <- callsign_config:get(endpoints)]),
    Files = [path(callsign_config:get(Setting)) || Setting <- [token_file, ca, cert, key]],
    lists:join("\t", [Endpoints | Files]).

url(#{transport := Transport, host := Host, port := Port}) ->
    Scheme = map_get(Transport, #{gen_tcp => "http", ssl => "https"}),
    [Scheme, "://", host(Host), ":", integer_to_list(Port)].

host(Address) when is_tuple(Address) -> inet:ntoa(Address);
host(Name) -> Name.

path(none) -> "";
path(Path) -> Path.

%% Starts only the lookup workers, so that a scripted server gets no request of the watch.
read_entry(Name) ->
    ok = callsign_config:load(),
    [{ok, _} = application:ensure_all_started(ssl) || uses_tls()],
    ok = callsign_addresses:init(),
    ok = callsign_members:init(),
    {ok, Workers} = supervisor:start_link(?MODULE, lookup),
    Result = callsign_lookup:entry(callsign_codec:key(Name), callsign_clock:now() + timeout_ms()),
    ok = gen_server:stop(Workers),
    lists:foreach(fun ets:delete/1, [callsign_members, callsign_addresses]),
    case Result of
        {ok, #{<<"node_id">> := Node, <<"process_id">> := Process, <<"revision">> := Revision}} ->
            io_lib:format("ok ~b ~b ~b", [Node, Process, Revision]);
        {ok, none} ->
            "not_found";
        {error, Reason} ->
            failure(Reason)
    end.

look_up(Name) ->
    try callsign:whereis_name(Name) of
        undefined -> ["not_found ", Name];
        _Pid -> ["found ", Name]
    catch
        exit:{callsign, {foreign_holder, _}} -> ["found ", Name];
        exit:{callsign, Reason} -> ["failed ", Name, " ", failure(Reason)]
    end.

uses_tls() ->
    lists:member(ssl, [Transport || #{transport := Transport} <- callsign_config:get(endpoints)]).

%% The only time limit of a call is the setting.
write([<<"set">>, Key, Text, TimeoutMs]) ->
    ok = application:set_env(callsign, timeout_ms, binary_to_integer(TimeoutMs)),
    ok = callsign_config:load(),
    try_call([<<"set">>, Key, Text]).

try_call(Words) ->
    try
        call(Words)
    catch
        exit:{callsign, Reason} -> failure(Reason)
    end.

call([<<"put">>, Name | _Ids]) ->
    case callsign:register_name(Name, spawn(timer, sleep, [infinity])) of
        yes -> "ok";
        no -> "refused name_taken"
    end;
call([<<"set">>, Key, Text]) ->
    {ok, _Revision} = callsign:set_value(Key, Text),
    "ok";
call([<<"get">>, Name]) ->
    case callsign:whereis_name(Name) of
        undefined -> "not_found";
        Pid -> ["ok ", integer_to_list(callsign_codec:process_id(Pid))]
    end;
call([<<"remove">>, Name]) ->
    ok = callsign:unregister_name(Name),
    "ok".

failure({Kind, Cause}) when Kind =:= unavailable; Kind =:= unknown ->
    io:put_chars(standard_error, [Cause, "\n"]),
    atom_to_list(Kind);
failure({refused, Code, _Detail}) ->
    ["refused ", Code];
failure({foreign_holder, Node}) ->
    ["foreign ", integer_to_list(Node)].

init(lookup) ->
    {ok, {#{}, callsign_lookup:child_specs()}};
init(Name) ->
    Leader = #{id => leader, start => {?MODULE, start_leader, [Name]}},
    {ok, {#{}, [callsign:singleton(Name, Leader)]}}.

start_leader(Name) ->
    proc_lib:start_link(?MODULE, lead, [Name]).

%% Starts as a gen_server with the name {via, callsign, Name} does.
lead(Name) ->
    case callsign:register_name(Name, self()) of
        yes ->
            proc_lib:init_ack({ok, self()}),
            work(Name);
        no ->
            proc_lib:init_ack({error, {already_started, callsign:whereis_name(Name)}})
    end.

work(Name) ->
    Time = os_monotonic_ns(),
    Token = callsign:token(Name),
    print(io_lib:format("work ~b ~b", [Token, Time])),
    timer:sleep(?STEP_MS),
    work(Name).

%% Other programs cannot compare their times with erlang:monotonic_time/0.
os_monotonic_ns() ->
    Source = maps:from_list(erlang:system_info(os_monotonic_time_source)),
    #{clock_id := 'CLOCK_MONOTONIC', time := Time} = Source,
    erlang:convert_time_unit(Time, native, nanosecond).

each_line(Handle) ->
    case io:get_line("") of
        eof ->
            ok;
        Line ->
            Handle(Line),
            each_line(Handle)
    end.

print(Line) ->
    io:put_chars([Line, "\n"]).
