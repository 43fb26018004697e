%% The command `locks' of callsign_driver. `lock' is a singleton, and `try' a plain registration.
%% Each attempt has a process that prints its lines, and another one that holds the name.
-module(callsign_lock_driver).
-behaviour(supervisor).

-export([call/1, stop/0, init/1, start_holder/2, hold/2]).
-import(callsign_driver, [os_monotonic_ns/0]).

call([<<"lock">>, Name]) ->
    put({attempt, Name}, spawn_link(fun() -> lock(Name) end));
call([<<"try">>, Name]) ->
    put({attempt, Name}, spawn_link(fun() -> try_lock(Name) end));
call([<<"save">>, Name, Text]) ->
    get({attempt, Name}) ! {save, Text};
call([<<"load">>, Name]) ->
    case catch callsign:get_value(Name) of
        {ok, Text, Revision} -> print("loaded ~ts ~b ~ts", [Name, Revision, Text]);
        Failure -> print("unloaded ~ts ~0p", [Name, Failure])
    end;
call([<<"cancel">>, Name]) ->
    get({attempt, Name}) ! cancel;
call([<<"release">>, Name]) ->
    get({attempt, Name}) ! release.

stop() ->
    Attempts = [Pid || {{attempt, _}, Pid} <- get()],
    lists:foreach(fun erlang:unlink/1, Attempts),
    lists:foreach(fun(Pid) -> exit(Pid, shutdown) end, Attempts).

%% The start of a singleton may wait, and must not delay a cancellation.
lock(Name) ->
    {ok, Supervisor} = supervisor:start_link(?MODULE, []),
    Child = #{id => holder, start => {?MODULE, start_holder, [Name, self()]}},
    spawn(supervisor, start_child, [Supervisor, callsign:singleton(Name, Child)]),
    receive
        {held, Holder} ->
            watch(Name, Holder, Supervisor);
        cancel ->
            gen_server:stop(Supervisor),
            print("cancelled ~ts", [Name])
    end.

try_lock(Name) ->
    case proc_lib:start(?MODULE, hold, [Name, self()]) of
        {ok, Holder} -> watch(Name, Holder, none);
        {error, {already_started, _}} -> print("taken ~ts", [Name]);
        {error, Reason} -> print("failed ~ts ~0p", [Name, Reason])
    end.

%% The supervisor of a plain registration is `none'.
watch(Name, Holder, Supervisor) ->
    watch(Name, Holder, monitor(process, Holder), Supervisor),
    print("released ~ts", [Name]).

watch(Name, Holder, Monitor, Supervisor) ->
    receive
        {save, Text} ->
            Holder ! {save, Text},
            watch(Name, Holder, Monitor, Supervisor);
        release ->
            suspend_singleton(Supervisor),
            _ = (catch callsign:unregister_name(Name)),
            stop_holder(Holder, Supervisor);
        {'DOWN', Monitor, process, Holder, _} ->
            Time = os_monotonic_ns(),
            stop_holder(Holder, Supervisor),
            print("lost ~ts ~b ~s", [Name, Time, callsign:why_killed(Holder)]),
            receive
                release -> ok
            end
    end.

%% An unregistered singleton queues again, and could get the name before it is stopped.
suspend_singleton(none) ->
    ok;
suspend_singleton(Supervisor) ->
    [{_Id, Singleton, _Type, _Modules}] = supervisor:which_children(Supervisor),
    sys:suspend(Singleton).

stop_holder(Holder, none) -> exit(Holder, shutdown);
stop_holder(_Holder, Supervisor) -> gen_server:stop(Supervisor).

init([]) ->
    {ok, {#{}, []}}.

start_holder(Name, Attempt) ->
    proc_lib:start_link(?MODULE, hold, [Name, Attempt]).

hold(Name, Attempt) ->
    try callsign:register_name(Name, self()) of
        yes ->
            Token = callsign:token(Name),
            Attempt ! {held, self()},
            proc_lib:init_ack({ok, self()}),
            print("held ~ts ~b ~b", [Name, Token, os_monotonic_ns()]),
            save(Name);
        no ->
            proc_lib:init_ack({error, {already_started, undefined}})
    catch
        exit:{callsign, _} = Reason -> proc_lib:init_ack({error, Reason})
    end.

save(Name) ->
    receive
        {save, Text} ->
            %% Unlike checkpoint/2 in a singleton, this call gives up after the timeout.
            case catch callsign:set_value(Name, Text, #{if_held => Name}) of
                {ok, _} -> print("saved ~ts", [Name]);
                Failure -> print("unsaved ~ts ~0p", [Name, Failure])
            end
    end,
    save(Name).

print(Format, Arguments) ->
    io:format(Format ++ "~n", Arguments).
