%% @private
%% This node's record of its tickets in the cluster, and of the changes that it has yet to send.
%% docs/internals/clients.md has the rules. This module only computes; callsign_lease sends.
%%
%% A process may register the same name again, and so reuses its process id. Late copies of requests
%% are harmless, because a grant is released by its token, and before any later acquire is sent.
-module(callsign_tickets).

-export([new/1, acquire/4, release/2, batch/1, doubt/2, settle/2, is_proven/2]).
-export([is_for_singletons/1, prefer/2, audit/2, audit_changes/3]).
-export([known/1, queued/1, has_releases/1, has_waiters/1, is_shared/1]).
-export_type([tickets/0, ref/0, ticket/0, mode/0, event/0]).

-define(BATCH_MAX, 128).
-define(ACQUIRES_KEPT, 10000).

%% Identifies one attempt to get a name. Later attempts have higher numbers.
-type ref() :: integer().
-type ticket() :: {callsign_codec:key(), ProcessId :: non_neg_integer()}.
-type mode() :: queue | once | {replace, ref()}.
-type standing() :: {ticket(), callsign:token() | waiting}.
-type listed() :: {State :: binary(), callsign:token() | waiting}.
-type event() :: {ref(), outcome()}.
%% A grant is `dismissed' by a move, a pause or a removal, which the list does not tell apart. It
%% stays in the record until release/2, and each audit reports it again.
-type outcome() ::
    {granted, callsign:token()}
    | dismissed
    | {lost, callsign:loss()}
    | taken
    | {error, callsign:reason()}.

-record(tickets, {
    env_id :: non_neg_integer(),
    known = #{} :: #{ref() => standing()},
    %% How many of these wait.
    waiters = 0 :: non_neg_integer(),
    %% The grants that the cluster lists as lost.
    dismissed = #{} :: #{standing() => ref()},
    %% With the grant that the acquire replaces, if any.
    acquires = gb_trees:empty() :: gb_trees:tree(ref(), {ticket(), Try :: boolean(), [standing()]}),
    releases = [] :: [standing()],
    %% These tell the late copy of an acquire from another client's ticket. Acquires without a
    %% response are also kept apart, so that a busy node does not forget them.
    made = callsign_recent:new(?ACQUIRES_KEPT) :: callsign_recent:recent(ticket(), true),
    unanswered = callsign_recent:new(?ACQUIRES_KEPT) :: callsign_recent:recent(ticket(), true),
    %% The tickets of other clients in the last list. They count in the summary of a heartbeat.
    foreign = [] :: [{ticket() | {elsewhere, integer(), ticket()}, listed()}]
}).

-opaque tickets() :: #tickets{}.

-spec new(non_neg_integer()) -> tickets().
new(EnvId) ->
    #tickets{env_id = EnvId}.

-spec known(tickets()) -> [ref()].
known(#tickets{known = Known}) ->
    maps:keys(Known).

-spec queued(tickets()) -> [ref()].
queued(#tickets{acquires = Acquires}) ->
    gb_trees:keys(Acquires).

-spec has_releases(tickets()) -> boolean().
has_releases(#tickets{releases = Releases}) ->
    Releases =/= [].

-spec has_waiters(tickets()) -> boolean().
has_waiters(#tickets{waiters = Waiters}) ->
    Waiters > 0.

%% Whether another client has tickets under this lease.
-spec is_shared(tickets()) -> boolean().
is_shared(#tickets{foreign = Foreign}) ->
    Foreign =/= [].

-spec acquire(ref(), ticket(), mode(), tickets()) -> tickets().
acquire(Ref, Ticket, {replace, Old}, #tickets{known = Known} = T) when is_map_key(Old, Known) ->
    enqueue(Ref, {Ticket, true, [map_get(Old, Known)]}, forget(Old, T));
acquire(Ref, Ticket, Mode, T) ->
    enqueue(Ref, {Ticket, Mode =/= queue, []}, T).

enqueue(Ref, Acquire, #tickets{acquires = Acquires} = T) ->
    T#tickets{acquires = gb_trees:insert(Ref, Acquire, Acquires)}.

%% If a cancelled acquire was already carried out, the next audit finds and releases its ticket.
-spec release(ref(), tickets()) -> tickets().
release(Ref, #tickets{known = Known, acquires = Acquires, releases = Releases} = T) ->
    case {maps:find(Ref, Known), gb_trees:take_any(Ref, Acquires)} of
        {{ok, Standing}, _} -> forget(Ref, T#tickets{releases = [Standing | Releases]});
        {_, {{_, _, Old}, Others}} -> T#tickets{acquires = Others, releases = Old ++ Releases};
        {error, error} -> T
    end.

remember(Ref, Standing, #tickets{known = Known, waiters = Waiters} = T) ->
    T#tickets{known = Known#{Ref => Standing}, waiters = Waiters + count_waiters([Standing])}.

forget(Ref, #tickets{known = Known, waiters = Waiters} = T) ->
    {Standing, Others} = maps:take(Ref, Known),
    T#tickets{known = Others, waiters = Waiters - count_waiters([Standing])}.

count_waiters(Standings) ->
    length([Ticket || {Ticket, waiting} <- Standings]).

%% The items of the next request. They stay queued until settle/2.
-spec batch(tickets()) -> #{release := [map()], acquire := [map()]}.
batch(#tickets{releases = Releases} = T) ->
    Released = [release_item(Standing) || Standing <- lists:sublist(Releases, ?BATCH_MAX)],
    Acquires = next_acquires(?BATCH_MAX - length(Released), T),
    #{release => Released, acquire => [acquire_item(Acquire) || {_Ref, Acquire} <- Acquires]}.

%% Whether the acquires of batch/1 are those of singletons.
-spec is_for_singletons(tickets()) -> boolean().
is_for_singletons(T) ->
    lists:any(fun is_of_singleton/1, next_acquires(1, T)).

%% Headers apply to a whole request, so it has only acquires of the same kind as the oldest one.
%% Those that it overtakes are for other names.
next_acquires(Room, #tickets{acquires = Acquires}) ->
    case oldest(gb_trees:next(gb_trees:iterator(Acquires)), Room) of
        [] -> [];
        [First | _] = All -> [One || One <- All, is_of_singleton(One) =:= is_of_singleton(First)]
    end.

oldest({Ref, Acquire, Iterator}, Room) when Room > 0 ->
    [{Ref, Acquire} | oldest(gb_trees:next(Iterator), Room - 1)];
oldest(_Next, _Room) ->
    [].

%% A reservation, or the pass of one to the child.
is_of_singleton({_Ref, {{_Key, Id}, _Try, Old}}) ->
    Replaced = [OldId || {{_, OldId}, _Token} <- Old],
    lists:any(fun callsign_codec:is_reservation/1, [Id | Replaced]).

%% Puts these releases of batch/1 first, for a request that has only them.
-spec prefer([map()], tickets()) -> tickets().
prefer(Items, #tickets{releases = Releases} = T) ->
    Batch = lists:sublist(Releases, ?BATCH_MAX),
    IsChosen = fun(Standing) -> lists:member(release_item(Standing), Items) end,
    {Chosen, Others} = lists:partition(IsChosen, Batch),
    T#tickets{releases = Chosen ++ Others ++ lists:nthtail(length(Batch), Releases)}.

%% A waiter may be granted the lock meanwhile. The id of a reservation is never used again, so its
%% release needs no token. For a process, the next audit releases that grant.
release_item({{Key, Id} = Ticket, waiting}) ->
    case callsign_codec:is_reservation(Id) of
        true -> #{name => Key, process_id => Id};
        false -> release_item({Ticket, 0})
    end;
release_item({{Key, Id}, Token}) ->
    #{name => Key, process_id => Id, token => Token}.

acquire_item({{Key, Id}, _, [{_, Token}]}) -> #{name => Key, process_id => Id, replaces => Token};
acquire_item({{Key, Id}, Try, []}) -> #{name => Key, process_id => Id, 'try' => Try}.

%% A request with these items of batch/1 got no response, and may be carried out at any time.
-spec doubt([map()], tickets()) -> tickets().
doubt(Acquires, #tickets{unanswered = Unanswered} = T) ->
    Add = fun(#{name := Key, process_id := Id}, Set) ->
        callsign_recent:put({Key, Id}, true, Set)
    end,
    T#tickets{unanswered = lists:foldl(Add, Unanswered, Acquires)}.

%% Applies the response to batch/1.
-spec settle(map(), tickets()) -> {[event()], tickets()}.
settle(#{<<"release">> := Released, <<"acquire">> := Results}, T0) ->
    T1 = T0#tickets{releases = lists:nthtail(length(Released), T0#tickets.releases)},
    Sent = lists:sublist(next_acquires(?BATCH_MAX - length(Released), T0), length(Results)),
    {Events, T2} = lists:mapfoldl(fun settle_acquire/2, T1, lists:zip(Sent, Results)),
    {lists:append(Events), T2}.

settle_acquire({{Ref, {Ticket, Try, Old}}, Result}, #tickets{releases = Releases} = T0) ->
    Acquires = gb_trees:delete(Ref, T0#tickets.acquires),
    T = T0#tickets{acquires = Acquires, made = callsign_recent:put(Ticket, true, T0#tickets.made)},
    case Result of
        #{<<"state">> := <<"held">>, <<"token">> := Token} ->
            {[{Ref, {granted, Token}}], remember(Ref, {Ticket, Token}, T)};
        #{<<"state">> := <<"waiting">>} when not Try ->
            {[], remember(Ref, {Ticket, waiting}, T)};
        #{<<"state">> := <<"refused">>, <<"code">> := Code} ->
            {[{Ref, refusal(Code)}], T#tickets{releases = Old ++ Releases}};
        #{} ->
            %% The ticket is lost, or waits because the grant that it should replace was lost.
            {[{Ref, taken}], T#tickets{releases = Old ++ Releases}}
    end.

refusal(Code) when Code =:= <<"name_taken">>; Code =:= <<"name_claimed">> -> taken;
refusal(Code) when Code =:= <<"node_down">>; Code =:= <<"node_not_found">> -> {lost, lease_ended};
refusal(Code) -> {error, {refused, Code, <<"the cluster has not granted the name">>}}.

%% Whether the cluster's summary proves that the record is right.
-spec is_proven(map(), tickets()) -> boolean().
is_proven(Summary, T) ->
    is_summary(Summary, expected(T)).

%% What the cluster would list, according to the record.
expected(#tickets{known = Known, releases = Releases, foreign = Foreign} = T) ->
    Own = Releases ++ replaced(T) ++ maps:values(Known),
    Foreign ++ [{Ticket, as_listed(Standing, T#tickets.dismissed)} || {Ticket, _} = Standing <- Own].

as_listed({_, waiting}, _Dismissed) -> {<<"waiting">>, waiting};
as_listed({_, Token} = Grant, Dismissed) when is_map_key(Grant, Dismissed) -> {<<"lost">>, Token};
as_listed({_, Token}, _Dismissed) -> {<<"held">>, Token}.

is_summary(Summary, Listed) ->
    All = lists:map(fun counted_as/1, Listed),
    Tokens = [Token || Token <- All, is_integer(Token)],
    Waiting = length([waiting || waiting <- All]),
    Lost = length([lost || lost <- All]),
    Expected = [length(Tokens), Waiting, Lost, lists:sum(Tokens) rem (1 bsl 53)],
    Members = [<<"held">>, <<"waiting">>, <<"lost">>, <<"tokens">>],
    [maps:get(Member, Summary, 0) || Member <- Members] =:= Expected.

replaced(#tickets{acquires = Acquires}) ->
    [Old || {_, _, [Old]} <- gb_trees:values(Acquires)].

%% Corrects the record by the cluster's complete list, and queues the release of own tickets that
%% are lost or unwanted. The caller must stop the lost holders before it sends the next batch.
%% Those that are only dismissed may continue, because the next grant waits for their release.
-spec audit([map()], tickets()) -> {[event()], tickets()}.
audit(Items, T) ->
    correct(maps:from_list([listed(Item, T) || Item <- Items]), T).

%% As audit/2, with the tickets that have changed since the record was last proven, and the summary
%% at the end of that list. The releases of a batch without a response may have been carried out.
-spec audit_changes([map()], map(), tickets()) -> {[event()], tickets()} | unexplained.
audit_changes(Items, Summary, #tickets{releases = Releases} = T) ->
    Changes = [listed(Item, T) || Item <- Items],
    Unsent = lists:nthtail(min(?BATCH_MAX, length(Releases)), Releases),
    Records = [T | [T#tickets{releases = Unsent} || Releases =/= []]],
    Lists = [maps:from_list(expected(Record) ++ Changes) || Record <- Records],
    case [Listed || Listed <- Lists, is_summary(Summary, maps:to_list(Listed))] of
        [Explained | _] -> correct(Explained, T);
        [] -> unexplained
    end.

correct(Listed, #tickets{known = Known0, acquires = Acquires} = T) ->
    Judged = [{Ref, Was, judge(Was, Listed)} || {Ref, Was} <- maps:to_list(Known0)],
    Known = maps:from_list([{Ref, Is} || {Ref, {Ticket, _}, {Ticket, _} = Is} <- Judged]),
    Changes = [{Ref, event(Is)} || {Ref, Was, Is} <- Judged, Is =/= Was],
    Dismissed = maps:from_list([{Is, Ref} || {Ref, Is} <- maps:to_list(Known), is_lost(Is, Listed)]),
    Events = Changes ++ [{Ref, dismissed} || Ref <- maps:values(Dismissed)],
    %% A ticket that is not listed any more may still delay the next grant.
    Ended = [Was || {_, Was, {lost, _}} <- Judged] ++ T#tickets.releases,
    Wanted = maps:values(Known) ++ replaced(T) ++ gb_trees:values(Acquires),
    Unwanted = maps:to_list(maps:without([element(1, Tuple) || Tuple <- Wanted], Listed)),
    {Own, Foreign} = partition_own(Unwanted, maps:from_list(Ended), T),
    Releases = lists:usort([{Ticket, Token} || {Ticket, {_State, Token}} <- Own] ++ Ended),
    Waiters = count_waiters(maps:values(Known)),
    Corrected = T#tickets{known = Known, waiters = Waiters, dismissed = Dismissed},
    {Events, Corrected#tickets{releases = Releases, foreign = Foreign}}.

is_lost({Ticket, _Token}, Listed) ->
    {State, _} = map_get(Ticket, Listed),
    State =:= <<"lost">>.

partition_own(Listed, Ended, #tickets{made = Made, unanswered = Unanswered}) ->
    IsOwn = fun({Ticket, _}) ->
        is_map_key(Ticket, Ended) orelse
            callsign_recent:get(Ticket, Made, false) orelse
            callsign_recent:get(Ticket, Unanswered, false)
    end,
    lists:partition(IsOwn, Listed).

counted_as({_Ticket, {<<"lost">>, _}}) -> lost;
counted_as({_Ticket, {_State, Token}}) -> Token.

listed(#{<<"name">> := Key, <<"process_id">> := Id, <<"state">> := State} = Item, T) ->
    Listed = {State, maps:get(<<"token">>, Item, waiting)},
    case map_get(<<"env_id">>, Item) of
        EnvId when EnvId =:= T#tickets.env_id -> {{Key, Id}, Listed};
        EnvId -> {{elsewhere, EnvId, {Key, Id}}, Listed}
    end.

judge({Ticket, Was}, Listed) ->
    case maps:get(Ticket, Listed, missing) of
        {<<"held">>, Token} when Was =:= Token; Was =:= waiting -> {Ticket, Token};
        {<<"waiting">>, _} when Was =:= waiting -> {Ticket, waiting};
        {<<"lost">>, Token} when Was =:= Token, Was =/= waiting -> {Ticket, Token};
        {<<"lost">>, _} -> {lost, removed};
        %% Only a release or the end of its lease deletes a ticket.
        _ -> {lost, lease_ended}
    end.

event({lost, Why}) -> {lost, Why};
event({_Ticket, Token}) -> {granted, Token}.
