%% @private
%% A process with one connection. Its owner can wait for several of them, and a handshake continues
%% when the request that began it has timed out.
%%
%% The process ends with its owner, and after the first failure.
-module(callsign_connection).

-export([open/2, close/1, run/3, forget/1, result/1, endpoint/1, is_connecting/1, is_open/1]).
-export_type([connection/0, job/0]).

-record(connection, {
    pid :: pid(),
    endpoint :: callsign_config:endpoint(),
    %% Becomes 1 after the handshake.
    progress :: atomics:atomics_ref()
}).

-opaque connection() :: #connection{}.
%% It throws its failure.
-type job() :: fun((callsign_http:connection()) -> {term(), callsign_http:connection()}).

%% `Soon' is that of callsign_http:connect/2.
-spec open(callsign_config:endpoint(), callsign_clock:time()) -> connection().
open(Endpoint, Soon) ->
    Owner = self(),
    Progress = atomics:new(1, []),
    Connect = fun() -> connect(Owner, Endpoint, Soon, Progress) end,
    Pid = spawn_opt(Connect, [link, process_info(Owner, priority)]),
    #connection{pid = Pid, endpoint = Endpoint, progress = Progress}.

-spec close(connection()) -> true.
close(#connection{pid = Pid}) ->
    unlink(Pid),
    exit(Pid, shutdown).

%% Returns a monitor. The caller gets one message for result/1, which has the monitor as its second
%% element. The job is dropped, without a message, if the handshake lasts beyond the deadline.
-spec run(connection(), job(), callsign_clock:time() | infinity) -> reference().
run(#connection{pid = Pid}, Job, Deadline) ->
    Monitor = monitor(process, Pid, [{alias, reply_demonitor}]),
    Pid ! {run, Monitor, Job, Deadline},
    Monitor.

%% The caller gets no message about the job.
-spec forget(reference()) -> ok.
forget(Monitor) ->
    demonitor(Monitor),
    receive
        Message when element(2, Message) =:= Monitor -> ok
    after 0 -> ok
    end.

-spec result(tuple()) -> {ok, term()} | {failed, term()}.
result({?MODULE, _Monitor, Value}) -> {ok, Value};
result({'DOWN', _Monitor, process, _Pid, {shutdown, Failure}}) -> {failed, Failure};
result({'DOWN', _Monitor, process, _Pid, _Reason}) -> {failed, {http, closed}}.

-spec endpoint(connection()) -> callsign_config:endpoint().
endpoint(#connection{endpoint = Endpoint}) ->
    Endpoint.

-spec is_connecting(connection()) -> boolean().
is_connecting(#connection{progress = Progress}) ->
    atomics:get(Progress, 1) =:= 0.

-spec is_open(connection()) -> boolean().
is_open(#connection{pid = Pid}) ->
    is_process_alive(Pid).

connect(Owner, Endpoint, Soon, Progress) ->
    _ = monitor(process, Owner),
    %% With the first job, the owner has a monitor that reports a failure to connect.
    First = next_message(),
    try
        Http = callsign_http:connect(Endpoint, Soon),
        atomics:put(Progress, 1, 1),
        serve(First, Http)
    catch
        throw:Failure ->
            unlink(Owner),
            exit({shutdown, Failure})
    end.

serve({run, Monitor, Job, Deadline}, Http0) ->
    case Deadline =/= infinity andalso callsign_clock:left(Deadline) =:= 0 of
        true ->
            serve(next_message(), Http0);
        false ->
            {Value, Http} = Job(Http0),
            Monitor ! {?MODULE, Monitor, Value},
            serve(next_message(), Http)
    end;
serve({'DOWN', _Monitor, process, _Owner, _Reason}, _Http) ->
    ok;
serve(_Other, Http) ->
    serve(next_message(), Http).

next_message() ->
    receive
        Message -> Message
    end.
