%% @private
%% Finds out to which cluster the given endpoints lead, and moves the node if callsign_evidence says
%% so (docs/internals/clients.md, rule 35). This process blocks during a survey; none waits for it.
-module(callsign_survey).
-behaviour(gen_server).

-export([start_link/0, doubt/1]).
-export([init/1, handle_call/3, handle_cast/2, handle_info/2]).

%% Between lookups of the given names, and between surveys while the own cluster responds.
-define(CALM_MS, 15000).
%% Between surveys otherwise. The watch of the node gets a response every second.
-define(URGENT_MS, 2000).
%% Nodes that notice a change together begin their surveys within this time.
-define(SPREAD_MS, 500).
%% For the name server, for the given addresses, and for the learned endpoints.
-define(WAIT_MS, 3000).
-define(TARGET, "/api/registry?limit=1").
-define(HEADERS, "Callsign-Cluster: *\r\nCallsign-Members: 0\r\n").

-record(state, {
    %% Whether the message `survey' is on its way.
    is_due = false :: boolean(),
    surveyed_at :: callsign_clock:time(),
    absence = none :: callsign_evidence:absence(),
    has_warned = false :: boolean()
}).

-record(result, {
    endpoint :: callsign_config:endpoint(),
    address :: inet:ip_address() | any | none,
    finding = silent :: callsign_evidence:finding(),
    list = <<>> :: binary()
}).

-spec start_link() -> gen_server:start_ret().
start_link() ->
    gen_server:start_link({local, ?MODULE}, ?MODULE, [], []).

%% A response from this endpoint did not count.
-spec doubt(callsign_config:endpoint()) -> ok.
doubt(#{cluster := _Learned}) -> ok;
doubt(_Given) -> gen_server:cast(?MODULE, doubt).

-spec init([]) -> {ok, #state{}}.
init([]) ->
    %% Without a free file descriptor, a survey could not load them.
    _ = code:ensure_modules_loaded([callsign_evidence, erl_posix_msg]),
    send_after(rand:uniform(?CALM_MS), resolve),
    {ok, #state{surveyed_at = callsign_clock:now() - ?CALM_MS}}.

-spec handle_call(term(), gen_server:from(), #state{}) -> {reply, ok, #state{}}.
handle_call(_Request, _From, State) ->
    {reply, ok, State}.

-spec handle_cast(doubt, #state{}) -> {noreply, #state{}}.
handle_cast(doubt, State) ->
    case callsign_roster:cluster(callsign_members:roster()) of
        none -> {noreply, State};
        _ -> {noreply, schedule(State)}
    end.

-spec handle_info(term(), #state{}) -> {noreply, #state{}}.
handle_info(resolve, State) ->
    send_after(?CALM_MS, resolve),
    case has_unfamiliar_address(callsign_members:roster()) of
        true -> {noreply, schedule(State)};
        false -> {noreply, State}
    end;
handle_info(survey, State) ->
    case pause_ms(State) of
        0 -> {noreply, survey(State#state{is_due = false})};
        _ -> {noreply, schedule(State#state{is_due = false})}
    end;
handle_info(_Other, State) ->
    {noreply, State}.

has_unfamiliar_address(Roster) ->
    case callsign_roster:cluster(Roster) of
        none -> false;
        _ -> lists:member(false, callsign_roster:familiarity(resolve(), Roster))
    end.

resolve() ->
    callsign_addresses:resolve(callsign_config:get(endpoints), ?WAIT_MS).

schedule(#state{is_due = true} = State) ->
    State;
schedule(State) ->
    send_after(pause_ms(State) + rand:uniform(?SPREAD_MS), survey),
    State#state{is_due = true}.

%% Each response of the own cluster extends the pause, up to CALM_MS.
pause_ms(#state{surveyed_at = Last}) ->
    IfSilent = max(Last, callsign_members:heard_at()) + ?URGENT_MS,
    callsign_clock:left(min(IfSilent, Last + ?CALM_MS)).

send_after(Ms, Message) ->
    _ = erlang:send_after(Ms, self(), Message),
    ok.

survey(State) ->
    Resolved = resolve(),
    Roster = callsign_members:roster(),
    Asked = ask_all(lists:flatmap(fun targets/1, maps:to_list(Resolved)), Roster),
    Given = [discount_retired(Result, Resolved, Roster) || Result <- Asked],
    Own = [Endpoint || #result{endpoint = Endpoint, finding = own} <- Given],
    callsign_members:confirm(maps:from_list([{One, familiar(One, Given, Roster)} || One <- Own])),
    Learned = ask_all([{One, any} || Own =:= [], One <- callsign_roster:learned(Roster)], Roster),
    Now = callsign_clock:now(),
    Survey = #{
        given => one_per_address(Given),
        learned => [Result#result.finding || Result <- Learned],
        has_new_names => has_new_names(Resolved, Roster),
        listed => callsign_roster:last_listed(Roster),
        heard_at => callsign_members:heard_at(),
        previous_at => State#state.surveyed_at,
        now => Now
    },
    {Decision, Absence} = callsign_evidence:weigh(Survey, State#state.absence),
    act(Decision, Given, State#state{surveyed_at = Now, absence = Absence}).

discount_retired(#result{finding = {other, _, _}} = Result, Resolved, Roster) ->
    #result{endpoint = Endpoint, address = Ip, list = List} = Result,
    case callsign_roster:is_retired(Endpoint, Ip, List, Resolved, Roster) of
        true -> Result#result{finding = unusable};
        false -> Result
    end;
discount_retired(Result, _Resolved, _Roster) ->
    Result.

%% Several endpoints may have the same address. Then the finding that says most counts.
one_per_address(Results) ->
    Ranked = lists:sort([{place(One), rank(F), F} || #result{finding = F} = One <- Results]),
    [Finding || {_, _, Finding} <- lists:ukeysort(1, Ranked)].

place(#result{endpoint = Endpoint, address = none}) -> Endpoint;
place(#result{endpoint = #{port := Port}, address = Ip}) -> {Ip, Port}.

rank(unasked) -> 1;
rank(own) -> 2;
rank({other, _, _}) -> 3;
rank(unusable) -> 4;
rank(silent) -> 5.

%% Leaves out new addresses of other clusters. Otherwise a name whose records are replaced one by
%% one would never have moved.
familiar(Endpoint, Results, Roster) ->
    Asked = [Result || #result{endpoint = At} = Result <- Results, At =:= Endpoint],
    Resolved = #{Endpoint => [Result#result.address || Result <- Asked]},
    Judged = lists:zip(Asked, callsign_roster:familiarity(Resolved, Roster)),
    [
        Ip
     || {#result{address = Ip, finding = Finding}, IsFamiliar} <- Judged,
        IsFamiliar orelse lists:member(Finding, [own, silent])
    ].

%% A name without an address counts as one silent address.
targets({Endpoint, []}) -> [{Endpoint, none}];
targets({Endpoint, Addresses}) -> [{Endpoint, Address} || Address <- Addresses].

has_new_names(Resolved, Roster) ->
    not lists:member(true, callsign_roster:familiarity(Resolved, Roster)).

act(repeat, _Given, State) ->
    schedule(State);
act(stay, _Given, State) ->
    State#state{has_warned = false};
act(warn, _Given, #state{has_warned = true} = State) ->
    schedule(State);
act(warn, Given, State) ->
    Doubtful = [At || #result{endpoint = At, finding = F} <- Given, F =/= own, F =/= silent],
    callsign_log:stays(lists:usort(Doubtful)),
    schedule(State#state{has_warned = true});
act({move, Ground}, Given, State) ->
    Lists = [{At, List} || #result{endpoint = At, finding = {other, _, _}, list = List} <- Given],
    callsign_log:moves(Ground),
    Move = fun() -> callsign_members:move(Lists) end,
    callsign_app:without_mirror(fun() -> callsign_holders:stop_for(Move) end),
    State#state{has_warned = false}.

ask_all(Targets, Roster) ->
    Own = callsign_roster:cluster(Roster),
    Deadline = callsign_clock:now() + ?WAIT_MS,
    Askers = [
        {#result{endpoint = Endpoint, address = Ip}, start_asker(Endpoint, Ip, Deadline)}
     || {Endpoint, Ip} <- Targets
    ],
    [classify(await(Pid, Deadline), Own, Result) || {Result, Pid} <- Askers].

%% The connection ends with this process.
start_asker(Endpoint, Address, Deadline) ->
    Survey = self(),
    spawn_link(fun() -> Survey ! {self(), ask(Endpoint, Address, Deadline)} end).

await(Asker, Deadline) ->
    receive
        {Asker, Response} -> Response
    after callsign_clock:left(Deadline) ->
        unlink(Asker),
        exit(Asker, shutdown),
        silent
    end.

ask(_Endpoint, none, _Deadline) ->
    silent;
ask(Endpoint, Address, Deadline) ->
    try
        Http = callsign_http:connect(Endpoint, Address, Deadline),
        {_, Headers, _} = callsign_http:exchange(Http, "GET", ?TARGET, ?HEADERS, <<>>, Deadline),
        Headers
    catch
        throw:{http, {tls_alert, _}} -> unusable;
        throw:{http, Why} when Why =:= emfile; Why =:= enfile; Why =:= system_limit -> unasked;
        throw:{bad_config, _} -> unasked;
        throw:_ -> silent
    end.

classify(#{} = Headers, Own, Result) ->
    List = maps:get(<<"callsign-members">>, Headers, <<>>),
    Finding =
        case {maps:get(<<"callsign-cluster">>, Headers, <<>>), callsign_roster:describe(List)} of
            {Own, _} -> own;
            {_, {Own, _}} -> own;
            {_, {Other, Addresses}} -> {other, Other, Addresses};
            {<<_Identity:32/binary>>, malformed} -> unusable;
            {_, malformed} -> silent
        end,
    Result#result{finding = Finding, list = List};
classify(Finding, _Own, Result) ->
    Result#result{finding = Finding}.
