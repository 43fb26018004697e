%% @private
%% The application and its supervisors.
%%
%% The process that calls start/2 owns the table of names, and calls stop/1 however the supervisor
%% ends. So no holder outlives the processes that watch its lease.
-module(callsign_app).
-behaviour(application).
-behaviour(supervisor).

-export([start/2, stop/1, init/1, without_mirror/1]).

-spec start(application:start_type(), []) -> {ok, pid()} | {error, term()}.
start(_Type, []) ->
    case callsign_config:load() of
        ok ->
            callsign_addresses:init(),
            callsign_members:init(),
            callsign_codec:init(),
            callsign_table:init(),
            callsign_tree:init(),
            callsign_endings:init(),
            {ok, _} = supervisor:start_link({local, callsign_sup}, ?MODULE, top);
        {error, Message} ->
            {error, {bad_config, Message}}
    end.

-spec stop(term()) -> ok.
stop(_State) ->
    callsign_endings:stop_all(),
    callsign_table:kill_holders(),
    callsign_lease:revoke(),
    callsign_config:unload().

%% Ends the watch while `Fun' runs. Afterwards the mirror begins again, with an empty copy.
-spec without_mirror(fun(() -> ok)) -> ok.
without_mirror(Fun) ->
    ok = supervisor:terminate_child(callsign_sup, mirror),
    callsign_table:set_fresh_until(callsign_clock:now()),
    try
        Fun()
    after
        {ok, _} = supervisor:restart_child(callsign_sup, mirror)
    end.

-spec init(top | [module()]) -> {ok, {supervisor:sup_flags(), [supervisor:child_spec()]}}.
init(top) ->
    Registry = registry(callsign_config:get(mode)),
    Values = [worker(callsign_writer) | callsign_values:child_specs()],
    Children = [worker(callsign_log)] ++ Values ++ Registry ++ [worker(callsign_demand)],
    {ok, {#{strategy => one_for_one, intensity => 10}, Children}};
init(Modules) ->
    {ok, {#{strategy => one_for_all, intensity => 3}, [worker(Module) || Module <- Modules]}}.

registry(cluster) ->
    callsign_home:init(),
    Session = group(session, [callsign_holders, callsign_lease]),
    Mirror = group(mirror, [callsign_liveness, callsign_mirror, callsign_stream]),
    Workers = callsign_lookup:child_specs() ++ callsign_starts:child_specs(),
    Moves = [worker(callsign_moves), worker(callsign_announcer)],
    Workers ++ Moves ++ [Session, Mirror, worker(callsign_survey)];
registry(local) ->
    [group(session, [callsign_holders, callsign_local])].

group(Id, Modules) ->
    #{id => Id, start => {supervisor, start_link, [?MODULE, Modules]}, type => supervisor}.

worker(Module) ->
    #{id => Module, start => {Module, start_link, []}}.
