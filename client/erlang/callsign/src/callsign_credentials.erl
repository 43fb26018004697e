%% @private
%% Reads the token and the certificates. Each new connection reads them again, so that a running
%% node follows a rotation. All functions throw {bad_config, Message}.
-module(callsign_credentials).

-export([check/0, headers/0, tls_options/1]).

-define(FILE_BYTES_MAX, (4 bsl 20)).
%% The token may be in quotes, or in a header for curl, and a comment may follow it.
-define(TOKEN,
    "^(?i:authorization:\\s*)?(?i:bearer\\s+)?([\"']?)([!#-&(-~]+)\\1(?:\\s+[#;].*|\\s*)$"
).
-define(CERTIFICATE, "-----BEGIN (?:X509 )?CERTIFICATE-----([^-]*)-----END ").

-type server() :: {ip, inet:ip_address()} | {dns_id, string()}.

-spec check() -> ok.
check() ->
    _ = headers(),
    _ = [trusted(Path) || Path <- [callsign_config:get(ca)], Path =/= none],
    _ = identity(callsign_config:get(cert), callsign_config:get(key)),
    ok.

-spec headers() -> iolist().
headers() ->
    case callsign_config:get(token_file) of
        none -> [];
        Path -> ["Authorization: Bearer ", token(Path), "\r\n"]
    end.

-spec tls_options(server()) -> [ssl:tls_client_option()].
tls_options(Server) ->
    Common = [
        {verify, verify_peer},
        {customize_hostname_check, wildcards()},
        {reuse_sessions, false},
        {log_level, none}
    ],
    Identity = identity(callsign_config:get(cert), callsign_config:get(key)),
    Common ++ trust_options(callsign_config:get(ca), Server) ++ Identity.

wildcards() ->
    [{match_fun, public_key:pkix_verify_hostname_match_fun(https)}].

%% By itself, ssl trusts only root CAs. The file may also have an intermediate CA, or the server's
%% own certificate. ssl does not check the name in a certificate that it is told to trust.
trust_options(none, _Server) ->
    [{cacerts, trusted(none)}];
trust_options(Path, Server) ->
    Trusted = trusted(Path),
    Own = [Certificate || Certificate <- Trusted, is_for(Server, Certificate)],
    FindAnchor = fun(Chain) -> find_anchor(lists:reverse(Chain), Own, Trusted) end,
    Verify = {fun verify/3, lists:map(fun decode/1, Own)},
    [{cacerts, Trusted}, {partial_chain, FindAnchor}] ++ [{verify_fun, Verify} || Own =/= []].

find_anchor([Peer | Issuers], Own, Trusted) ->
    Cas = [Issuer || Issuer <- Issuers, lists:member(Issuer, Trusted), is_ca(Issuer)],
    case Cas ++ [Peer || lists:member(Peer, Own)] of
        [Nearest | _] -> {trusted_ca, Nearest};
        [] -> unknown_ca
    end.

%% ssl does not call find_anchor/3 for a certificate that comes without a chain.
verify(Certificate, {bad_cert, Why} = Failure, Own) ->
    LacksIssuer = Why =:= selfsigned_peer orelse Why =:= unknown_ca,
    case LacksIssuer andalso lists:member(Certificate, Own) of
        true -> {valid, Own};
        false -> {fail, Failure}
    end;
verify(_Certificate, {extension, _}, Own) ->
    {unknown, Own};
verify(_Certificate, Event, Own) when Event =:= valid; Event =:= valid_peer ->
    {valid, Own}.

%% A bundle may have certificates that public_key cannot interpret.
is_for(Server, Certificate) ->
    try
        public_key:pkix_verify_hostname(decode(Certificate), [Server], wildcards())
    catch
        error:_ -> false
    end.

%% Without public_key.hrl, which some systems package separately. The extensions come last.
is_ca(Certificate) ->
    {'OTPCertificate', Content, _Algorithm, _Signature} = decode(Certificate),
    case element(tuple_size(Content), Content) of
        asn1_NOVALUE -> false;
        Extensions -> lists:any(fun allows_issuing/1, Extensions)
    end.

allows_issuing({'Extension', _Id, _IsCritical, {'BasicConstraints', IsCa, _Depth}}) -> IsCa;
allows_issuing(_Extension) -> false.

decode(Certificate) ->
    public_key:pkix_decode_cert(Certificate, otp).

token(Path) ->
    Text = read(Path),
    try
        {match, [Line]} = capture(Text, "(*ANYCRLF)(?m)^[ \\t]*([^#\\s].*)", []),
        {match, [_Quote, Token]} = capture(Line, ?TOKEN, []),
        Token
    catch
        error:{badmatch, nomatch} -> refuse(Path, "must contain a token of one word")
    end.

trusted(none) ->
    try
        public_key:cacerts_get()
    catch
        error:_ -> throw({bad_config, "the system has no CA certificates: set ca"})
    end;
trusted(Path) ->
    certificates(Path).

identity(none, none) -> [];
identity(none, Key) -> refuse(Key, "needs a certificate: set cert");
identity(Cert, none) -> identity(Cert, Cert);
identity(Cert, Key) -> [{cert, certificates(Cert)}, {key, private_key(Key)}].

%% Unlike public_key:pem_decode/1, this accepts indentation and any line ends.
certificates(Path) ->
    Text = read(Path),
    try
        {match, Blocks} = capture(Text, ?CERTIFICATE, [global]),
        Certificates = [base64:decode(Block) || [Block] <- Blocks],
        _ = [public_key:pkix_decode_cert(Certificate, plain) || Certificate <- Certificates],
        Certificates
    catch
        error:_ -> refuse(Path, "contains no certificate, or a damaged one")
    end.

private_key(Path) ->
    Text = read(Path),
    Types = ['PrivateKeyInfo', 'ECPrivateKey', 'RSAPrivateKey'],
    try
        Entries = public_key:pem_decode(Text),
        hd([{Type, Key} || {Type, Key, not_encrypted} <- Entries, lists:member(Type, Types)])
    catch
        error:_ -> refuse(Path, "contains no unencrypted private key")
    end.

capture(Text, Pattern, Options) ->
    re:run(Text, Pattern, [{capture, all_but_first, binary} | Options]).

read(Path) ->
    case read_raw(Path) of
        {ok, <<16#EF, 16#BB, 16#BF, Text/binary>>} -> Text;
        {ok, <<16#FE, 16#FF, _/binary>>} -> refuse(Path, "must be UTF-8, not UTF-16");
        {ok, <<16#FF, 16#FE, _/binary>>} -> refuse(Path, "must be UTF-8, not UTF-16");
        {ok, Text} -> Text;
        eof -> <<>>;
        {error, Reason} -> refuse(Path, ["cannot be read: ", file:format_error(Reason)])
    end.

%% Without the file server, which the program may keep busy.
read_raw(Path) ->
    case file:open(Path, [read, raw, binary]) of
        {ok, File} ->
            Result = file:read(File, ?FILE_BYTES_MAX),
            _ = file:close(File),
            Result;
        {error, Reason} ->
            {error, Reason}
    end.

-spec refuse(file:filename(), unicode:chardata()) -> no_return().
refuse(Path, Problem) ->
    throw({bad_config, [Path, " ", Problem]}).
