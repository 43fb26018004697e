%% The worker of tests/erlang/test_rounds.py. It appends a line for each step of its work to the
%% file NODE.NAME.steps: checked|unchecked TOKEN NANOSECONDS PROCESS. It never stops by itself.
%%
%% A singleton also counts in its checkpoint: once itself, and then in a linked process, so that
%% writes cause no gaps in the steps. NODE.NAME.checkpoints has: read|stored COUNT BEGAN ENDED.
-module(callsign_round_worker).
-behaviour(gen_server).

-export([start_link/1, set_checking/1, set_lingering/1]).
-export([init/1, handle_call/3, handle_cast/2, handle_info/2, terminate/2]).

-define(STEP_MS, 20).
-define(CHECKPOINT_MS, 100).
-define(LAST_STEPS, 15).

start_link(tree) -> gen_server:start_link({local, tree}, ?MODULE, tree, []);
start_link(plain) -> gen_server:start_link(?MODULE, plain, []);
start_link(Name) -> gen_server:start_link({via, callsign, Name}, ?MODULE, Name, []).

%% callsign:token/1 also kills a holder whose time is over. So only a worker that does not call it
%% shows that the kill comes without its help.
set_checking(IsChecking) ->
    persistent_term:put(?MODULE, IsChecking).

%% A lingering worker continues in terminate/2 until it is killed.
set_lingering(IsLingering) ->
    persistent_term:put({?MODULE, lingering}, IsLingering).

init(Name) ->
    put(name, Name),
    process_flag(trap_exit, true),
    {ok, File} = file:open(lists:concat([node(), ".", Name, ".steps"]), [append, raw]),
    put(counter, start_counter(Name)),
    %% A freeze shows only as a gap after a step.
    Time = os_time(),
    Token = callsign:token(Name),
    log(File, checked, Token, Time),
    self() ! unchecked,
    {ok, {File, Token}}.

handle_call(token, _From, {_File, Token} = State) ->
    {reply, {node(), Token}, State}.

handle_cast(_Message, State) ->
    {noreply, State}.

handle_info(unchecked, {File, Token} = State) ->
    log(File, unchecked, Token, os_time()),
    erlang:send_after(?STEP_MS div 2, self(), checked),
    {noreply, State};
handle_info(checked, {File, _Token} = State) ->
    case persistent_term:get(?MODULE, true) of
        true -> checked_step(File);
        false -> ok
    end,
    erlang:send_after(?STEP_MS div 2, self(), unchecked),
    {noreply, State};
%% The supervisor of another node may have linked to this process too.
handle_info({'EXIT', Pid, Reason}, State) ->
    case get(counter) of
        Pid -> {stop, {counter_failed, Reason}, State};
        _ -> {noreply, State}
    end.

%% These steps overlap with the successor's if only the supervisor of the tree is killed.
terminate(Reason, {File, Token} = State) ->
    put(stopping, get(name)),
    Step = fun(_) ->
        timer:sleep(?STEP_MS),
        log(File, unchecked, Token, os_time())
    end,
    lists:foreach(Step, lists:seq(1, ?LAST_STEPS)),
    case persistent_term:get({?MODULE, lingering}, false) of
        true -> terminate(Reason, State);
        false -> ok
    end.

checked_step(File) ->
    Time = os_time(),
    try callsign:token(get(name)) of
        Token -> log(File, checked, Token, Time)
    catch
        exit:{callsign, not_holder} -> ok
    end.

start_counter(Name) when Name =:= linked; Name =:= demanded ->
    none;
start_counter(Name) ->
    increment(Name),
    spawn_link(fun() -> count(Name) end).

count(Name) ->
    increment(Name),
    timer:sleep(?CHECKPOINT_MS),
    count(Name).

increment(Name) ->
    Count = read_count(Name) + 1,
    Began = os_time(),
    ok = callsign:checkpoint(Name, integer_to_binary(Count)),
    log_count(Name, stored, Count, Began).

read_count(Name) ->
    Began = os_time(),
    try callsign:get_value(Name) of
        {ok, Text, _Revision} -> log_count(Name, read, binary_to_integer(Text), Began);
        not_found -> log_count(Name, read, 0, Began)
    catch
        exit:{callsign, {unavailable, _}} -> read_count(Name)
    end.

log_count(Name, Kind, Count, Began) ->
    Line = iolist_to_binary(io_lib:format("~s ~b ~b ~b~n", [Kind, Count, Began, os_time()])),
    ok = file:write_file(lists:concat([node(), ".", Name, ".checkpoints"]), Line, [append, raw]),
    Count.

log(File, Kind, Token, Time) ->
    Line = io_lib:format("~s ~b ~b ~s~w~n", [Kind, Token, Time, os:getpid(), self()]),
    ok = file:write(File, iolist_to_binary(Line)).

%% Unlike Erlang's monotonic time, this is the same on all nodes of a machine.
os_time() ->
    {time, Time} = lists:keyfind(time, 1, erlang:system_info(os_monotonic_time_source)),
    erlang:convert_time_unit(Time, native, nanosecond).
