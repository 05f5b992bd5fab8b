"""Compares the keyspace notifications of every write command with those of Redis."""

import shlex
import tempfile

from harness.case import ClusterTest, quick
from harness.redis_server import Redis
from harness.resp import ReplyError

FUTURE = 4_000_000_000
SETUP = f"""
    FLUSHALL; SET s 10; SET t 1 EXAT {FUTURE}; RPUSH l a b c; RPUSH l1 a; HSET h a 1 b 2;
    SADD e a b; SADD e1 a; ZADD z 1 a 2 b; ZADD z1 1 a; XADD x 1 f v; XADD x 2 f v;
    XGROUP CREATE x g 0; XREADGROUP GROUP g c COUNT 1 STREAMS x >; PFADD p a"""
# Each command runs on the data of SETUP, in which the key n is missing.
CASES = f"""
    APPEND s x; APPEND n x; APPEND s ''; DECR s; DECRBY s 2; INCR n; INCR t; INCR l; INCRBY s 0;
    INCRBYFLOAT s 1.5; GETDEL s; GETDEL n; GETEX s EX 900; GETEX t PERSIST; GETEX s PERSIST;
    GETEX s EXAT 1; GETSET t x; MSET a 1 b 2; MSET s 1 a 2 s 3; MSETNX n 1 a 2; MSETNX s 1 a 2;
    PSETEX s 900000 x; SET l x; SET t x KEEPTTL; SET t x EXAT {FUTURE}; SET s x NX; SETEX s 900 x;
    SETNX n x; SETRANGE s 1 x; SETRANGE s 1 ''; SETBIT s 0 1; SETBIT s 0 0;
    BITFIELD s INCRBY u4 0 1; BITFIELD s GET u4 0; BITOP OR n s t; BITOP AND s n; COPY t n;
    COPY l s REPLACE; COPY s t; COPY h h DB 1; DEL t n l s; UNLINK x; EXPIRE l 900; EXPIRE s -1;
    EXPIRE t 900 NX; EXPIREAT t {FUTURE}; PEXPIRE s 900000; PEXPIREAT s 1; PERSIST t; PERSIST s;
    MOVE t 1; MOVE z 1; MOVE n 1; RENAME t n; RENAME l s; RENAME s l; RENAME s s; RENAME n s;
    RENAMENX h n; RENAMENX s t; FLUSHDB; FLUSHALL; HDEL h a; HDEL h a b; HDEL h n; HINCRBY h a 1;
    HINCRBYFLOAT n a 1.5; HMSET h a 1; HSET n a 1 b 2; HSETNX h a 2; HSETNX h n 2;
    BLMOVE l n LEFT RIGHT 0; BLMPOP 0 2 n l RIGHT COUNT 9; BLPOP l1 0; BRPOP n l 0;
    BRPOPLPUSH l1 l 0; LINSERT l BEFORE b x; LINSERT l AFTER n x; LMOVE l1 n LEFT LEFT;
    LMOVE l1 l1 LEFT RIGHT; LMOVE l s LEFT LEFT; LMPOP 1 l LEFT; LPOP l 9; LPOP l 0; LPUSH n a b;
    LPUSHX l a; LREM l1 0 a; LREM l 0 n; LSET l 0 a; LTRIM l 0 -1; LTRIM l 1 0; RPOP l;
    RPOPLPUSH l l1; RPUSH l a; RPUSHX n a; SADD e a; SADD e c; SDIFFSTORE s e e1;
    SDIFFSTORE s e e; SINTERSTORE e e e1; SMOVE e1 n a; SMOVE e e1 a; SMOVE e e a; SPOP e;
    SPOP e 9; SREM e a b; SUNIONSTORE n e e1; SUNIONSTORE n n; BZMPOP 0 1 z MAX COUNT 2;
    BZPOPMAX z 0; BZPOPMIN z1 0; ZADD z 1 a; ZADD z 3 a; ZADD z INCR 1 a; ZDIFFSTORE n 2 z z1;
    ZINCRBY z 1 a; ZINCRBY z 0 a; ZINTERSTORE s 2 z n; ZINTERSTORE n 2 z e; ZMPOP 1 z MIN;
    ZPOPMAX z 2; ZPOPMIN z; ZRANGESTORE n z 0 0; ZRANGESTORE s z 5 6; ZREM z1 a;
    ZREMRANGEBYLEX z1 - +; ZREMRANGEBYRANK z 0 0; ZREMRANGEBYSCORE z 0 9; ZUNIONSTORE z 2 z z1;
    XACK x g 1; XADD n 1 f v; XADD x MAXLEN 1 3 f v; XAUTOCLAIM x g d 0 0; XCLAIM x g d 0 1;
    XDEL x 1 2; XDEL x 9; XGROUP CREATE n g 0 MKSTREAM; XGROUP CREATECONSUMER x g d;
    XGROUP DELCONSUMER x g c; XGROUP DELCONSUMER x g d; XGROUP DESTROY x g; XGROUP SETID x g 0;
    XREADGROUP GROUP g d STREAMS x >; XSETID x 9; XTRIM x MAXLEN 0; XTRIM x MAXLEN 9;
    PFADD n; PFADD p a; PFADD p b; PFADD s a; PFMERGE n p; PFMERGE p n; PFMERGE p l;
    EVAL "redis.call('RENAME', 's', 'n')" 0;
    EVAL "redis.call('INCR', 's') redis.call('RPOPLPUSH', 'l1', 'n')" 0"""


def commands(text):
    return [shlex.split(command) for command in text.split(";")]


def notifications(writer, subscriber, batch):
    replies = writer.pipeline(
        [*commands(SETUP), ("PUBLISH", "mark", ""), *batch, ("PUBLISH", "mark", "")]
    )
    for _ in range(2):
        messages = list(iter(lambda: subscriber.read()[2:], [b"mark", b""]))
    is_refused = isinstance(replies[-2], ReplyError)
    return [message for message in messages if message[1] != b"clear"], is_refused


class NotificationsTest(ClusterTest):
    def test_every_write_command_notifies_as_in_redis(self):
        self.folder = self.enterContext(tempfile.TemporaryDirectory())
        servers = Redis(self), self.start_cluster(1, shards=1)[1]
        theirs, ours = (
            [self.enterContext(server.client()) for _ in range(2)] for server in servers
        )
        writes = set(theirs[0].call("COMMAND", "LIST", "FILTERBY", "ACLCAT", "write"))
        writes &= set(ours[0].call("COMMAND", "LIST"))
        tested = {"|".join(case[:n]).lower().encode() for case in commands(CASES) for n in (1, 2)}
        self.assertEqual(writes - tested, set())
        for _, subscriber in theirs, ours:
            subscriber.call("PSUBSCRIBE", "*")
        for flags, before, after in ("KEA", [], []), ("Kg", [["MULTI"]], [["EXEC"]]):
            for writer, _ in theirs, ours:
                writer.call("CONFIG", "SET", "notify-keyspace-events", flags)
            for case in commands(CASES):
                with self.subTest(flags=flags, case=case):
                    batch = [*before, case, *after]
                    self.assertEqual(notifications(*ours, batch), notifications(*theirs, batch))

    @quick
    def test_watches_get_effects(self):
        node = self.start_cluster(1, shards=1)[1]
        with node.client() as writer, node.client() as watch:
            watch.call("WATCHKEYS", "")
            writer.pipeline(commands(f"""MSET b 1 a 1; INCR a; RENAME a c; EXPIREAT c {FUTURE};
                EXPIREAT c {FUTURE}; RPUSH l x; RPOPLPUSH l m; FLUSHDB"""))
            events = (
                b" ".join(event[2:]) for event in iter(watch.read, None) if event[2] != b"progress"
            )
            self.assertEqual(
                b", ".join(iter(events.__next__, b"clear ")),
                b"set a, set b, set a, set c, del a, expire c, change l, change l, del l, change m",
            )
