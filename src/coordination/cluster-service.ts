/** etcd's Cluster service: the members of the meta group. */

import { AlthingError } from "../base/errors.ts";
import { type NodeId, nodeId } from "../base/ids.ts";
import { splitAddress } from "../base/split-address.ts";
import type { Member as GroupMember } from "../consensus/contract/configuration.ts";
import { isAtVoterLimit, isDataOnly, META_VOTERS_MAX } from "../consensus/contract/learners.ts";
import { memberQuorums } from "../consensus/quorum/member-quorums.ts";
import type { QuorumSpec } from "../consensus/quorum/quorum-spec.ts";
import { formatQuorums } from "../consensus/quorum/spec-text.ts";
import type { CallOptions, ChangeOptions } from "../group/handle.ts";
import { checkReachableQuorum } from "../group/members/majority.ts";
import { EtcdError } from "./etcd-error.ts";
import { decodeLeaderReply, encodeLeaderCall } from "./leader-call.ts";
import { markLeaving } from "./leaving-members.ts";
import type {
  Member,
  MemberAddRequest,
  MemberAddResponse,
  MemberListRequest,
  MemberListResponse,
  MemberPromoteRequest,
  MemberPromoteResponse,
  MemberRemoveRequest,
  MemberRemoveResponse,
  MemberUpdateRequest,
  MemberUpdateResponse,
} from "./messages.ts";
import { quorumsText, requestedQuorums } from "./quorums-text.ts";
import { etcdErrorOf, type ReplicatedStore, resultOf } from "./replicated-store.ts";
import { CommandTag, command, encodeDirectoryUpdate, MemberIdRequest } from "./store/command.ts";

/** A learner may become a voter when it has this share of the leader's log, as in etcd. */
const READY_SHARE = 0.9;
/** The change is already done, so the response does not wait long for the member list. */
const CATCH_UP_MS = 1_000;

/** Protects the data that a member holds outside the meta group. A forced removal does not use it. */
export interface RemovalGuard {
  /** Fails if data would be lost with the member. */
  check(member: NodeId): Promise<void>;
  /** Runs `remove` while no replica can be placed on the member. */
  whileFenced(member: NodeId, remove: () => Promise<void>): Promise<void>;
}

export class ClusterService {
  readonly #store: ReplicatedStore;
  readonly #guard: RemovalGuard | undefined;
  readonly #isConnected: (node: NodeId) => boolean;

  constructor(store: ReplicatedStore, guard?: RemovalGuard, isConnected: (node: NodeId) => boolean = () => true) {
    this.#isConnected = isConnected;
    this.#store = store;
    this.#guard = guard;
  }

  async list(request: MemberListRequest, options?: CallOptions): Promise<MemberListResponse> {
    if (request.linearizable) await this.#store.confirm(options);
    return { ...this.#response(), quorums: quorumsText(this.#store.handle.status().configuration) };
  }

  /**
   * Adds a member. Its node must then be started with the id in the response. The member begins as a learner, so that
   * adding it never costs the group its quorum. When it has caught up, it is promoted to voter automatically, unless
   * the request was for a learner, or the group has enough voters (learners/voter-limit).
   */
  async add(request: MemberAddRequest, options?: CallOptions): Promise<MemberAddResponse> {
    const address = this.#addressOf(request.peerUrls);
    const quorums = requestedQuorums(request.quorums);
    // Ids are never reused, so a script that repeats this request must not use them up.
    const exists = (): boolean => this.#members.some((member) => member.address === address);
    if (exists()) await this.#store.confirm(options);
    if (exists()) throw new EtcdError("PEER_URL_EXISTS");
    const least = Math.max(0, ...this.#members.map((member) => member.id)) + 1;
    const bytes = command(CommandTag.memberId, MemberIdRequest, { least });
    const id = nodeId(resultOf(await this.#store.propose(bytes, { ...options, urgent: true }), "member-id").id);
    await this.#changeMembers(
      (members) => {
        if (members.some((member) => member.address === address)) throw new EtcdError("PEER_URL_EXISTS");
        if (members.some((member) => member.id === id)) throw new EtcdError("MEMBER_EXISTS");
        if (!request.isLearner) this.#checkQuorumsWith(id, members, quorums.quorums);
        const plain: GroupMember = {
          id,
          incarnation: 0,
          role: "learner",
          promote: !request.isLearner,
          name: "",
          address,
          clientUrls: [],
        };
        const added: GroupMember = request.isAcceptor ? { ...plain, acceptor: true } : plain;
        return [...members, added].sort((a, b) => a.id - b.id);
      },
      { ...options, ...quorums },
    );
    await this.#catchUp(options);
    const response = this.#response();
    const member = response.members.find((one) => one.id === BigInt(id)) ?? {
      id: BigInt(id),
      name: "",
      peerUrls: [...request.peerUrls],
      clientUrls: [],
      isLearner: true,
      isAcceptor: request.isAcceptor,
      isDataOnly: false,
    };
    return { ...response, member };
  }

  /** Rejects a future voter that has no place in the quorums, because it would remain a learner permanently. */
  #checkQuorumsWith(id: NodeId, members: readonly GroupMember[], requested: QuorumSpec | undefined): void {
    const quorums = requested ?? this.#store.handle.status().configuration.quorums;
    if (quorums === undefined) return;
    const voters = members.filter((member) => member.role === "voter").map((member) => member.id);
    const ids = members.map((member) => member.id);
    // Members that were added before may be promoted first.
    const pending = members.filter((member) => member.role !== "voter" && member.promote).map((member) => member.id);
    const first = memberQuorums(quorums, [...voters, id], ids);
    const verdict = first.type === "system" ? memberQuorums(quorums, [...voters, ...pending, id], ids) : first;
    if (verdict.type === "system") return;
    const reason = `the quorums ${formatQuorums(quorums)} are not valid with member ${id} as a voter: ${verdict.fault.why}`;
    throw new AlthingError(
      "MEMBERSHIP_REJECTED",
      `Cannot add a voter: ${reason}; add it as a learner, and promote it together with new quorums`,
    );
  }

  async remove(request: MemberRemoveRequest, options?: CallOptions): Promise<MemberRemoveResponse> {
    const quorums = requestedQuorums(request.quorums);
    const leaving = this.#store.handle.members.find((member) => BigInt(member.id) === request.id);
    const guard = request.force ? undefined : this.#guard;
    if (leaving !== undefined) {
      const staying = this.#members.filter(({ id }) => id !== leaving.id);
      this.#checkReachable(staying, quorums.quorums); // before the member is marked or drained
      const mark = markLeaving({ id: leaving.id, listedAt: this.#store.handle.status().configurationIndex });
      await guard?.check(leaving.id); // so that a member with data is not fenced
      // Marks the id as used before the member is removed. The store never allocated the ids of the initial members, so
      // without this the next new member could get the id of a removed one.
      const bytes = command(CommandTag.memberId, MemberIdRequest, { used: leaving.id });
      await this.#store.propose(bytes, { ...options, urgent: true }); // a member with a full disk can be replaced
      // removal-recorder/marked-first
      const marked = await this.#store.propose(encodeDirectoryUpdate(mark), { ...options, urgent: true });
      if (resultOf(marked, "directory").outcome === "full") throw new EtcdError("NO_SPACE");
    }
    const remove = (): Promise<void> =>
      this.#change(request.id, (members, member) => members.filter((one) => one.id !== member.id), {
        ...options,
        ...quorums,
      });
    if (leaving === undefined || guard === undefined) await remove();
    else await guard.whileFenced(leaving.id, () => guard.check(leaving.id).then(remove));
    return this.#response();
  }

  /** Changes a member's peer address. With the id 0, changes the quorums only. */
  async update(request: MemberUpdateRequest, options?: CallOptions): Promise<MemberUpdateResponse> {
    const quorums = requestedQuorums(request.quorums);
    if (request.id === 0n && quorums.quorums !== undefined) {
      await this.#changeMembers((members) => members, { ...options, ...quorums });
      await this.#catchUp(options);
      return this.#response();
    }
    const address = this.#addressOf(request.peerUrls);
    await this.#change(
      request.id,
      (members, member) => {
        const other = members.find((one) => one.address === address);
        if (other !== undefined && other.id !== member.id) throw new EtcdError("PEER_URL_EXISTS");
        return members.map((one) => (one.id === member.id ? { ...one, address } : one));
      },
      { ...options, ...quorums, repeatable: true },
    );
    return this.#response();
  }

  async promote(request: MemberPromoteRequest, options?: CallOptions): Promise<MemberPromoteResponse> {
    const quorums = requestedQuorums(request.quorums);
    const member = this.#find(this.#members, request.id);
    if (member.role !== "learner") throw new EtcdError("MEMBER_NOT_LEARNER");
    const ready = await this.#isReady(member.id, options);
    if (!ready) throw new EtcdError("LEARNER_NOT_READY");
    await this.#change(
      request.id,
      (members, found) => {
        if (found.role !== "learner") throw new EtcdError("MEMBER_NOT_LEARNER");
        const { configuration } = this.#store.handle.status();
        if ((quorums.quorums?.type ?? "majority") === "majority" && isAtVoterLimit(configuration, META_VOTERS_MAX)) {
          throw new AlthingError(
            "MEMBERSHIP_REJECTED",
            `Cannot promote member ${found.id}: the cluster has ${META_VOTERS_MAX} voters, and chooses them itself; nothing was changed; drain a voter to replace it`,
          );
        }
        return members.map((one) => (one.id === found.id ? { ...one, role: "voter", promote: false } : one));
      },
      { ...options, ...quorums },
    );
    return this.#response();
  }

  async #isReady(member: NodeId, options?: CallOptions): Promise<boolean> {
    try {
      const call = encodeLeaderCall({ type: "learner-ready", member });
      return decodeLeaderReply(await this.#store.handle.callLeader(call, options)) === 1;
    } catch (error) {
      throw etcdErrorOf(error);
    }
  }

  /** On the leader: whether a learner has caught up. Throws NO_LEADER on any other node. */
  learnerReady(member: number): boolean {
    const { handle } = this.#store;
    if (!handle.isReadyLeader) throw new EtcdError("NO_LEADER");
    const { peers, commit } = handle.status();
    const peer = peers.find((one) => one.peer === member);
    return peer !== undefined && peer.state !== "snapshot" && peer.match >= commit * READY_SHARE;
  }

  async #change(
    id: bigint,
    change: (members: readonly GroupMember[], member: GroupMember) => readonly GroupMember[],
    options?: ChangeOptions,
  ): Promise<void> {
    this.#find(this.#members, id); // fails early if the member does not exist
    await this.#changeMembers((members) => change(members, this.#find(members, id)), options);
    await this.#catchUp(options);
  }

  #changeMembers(
    change: (members: readonly GroupMember[]) => readonly GroupMember[],
    options?: ChangeOptions,
  ): Promise<void> {
    return this.#store.handle.changeMembers((members) => {
      const changed = change(members);
      this.#checkReachable(changed, options?.quorums);
      return changed;
    }, options);
  }

  #checkReachable(members: readonly GroupMember[], quorums: QuorumSpec | undefined): void {
    checkReachableQuorum(this.#store.handle.status(), { members, quorums }, this.#isConnected);
  }

  /**
   * The leader has made the change, but this node may not have received it yet. As in etcd, the response has the new
   * list. A node that was just removed never receives the change, and responds with the list that it has.
   */
  async #catchUp(options: CallOptions = {}): Promise<void> {
    try {
      await this.#store.confirm({ ...options, timeoutMs: CATCH_UP_MS });
    } catch (error) {
      if (!(error instanceof EtcdError)) throw error;
    }
  }

  #find(members: readonly GroupMember[], id: bigint): GroupMember {
    const member = members.find((one) => BigInt(one.id) === id);
    if (member === undefined) throw new EtcdError("MEMBER_NOT_FOUND");
    return member;
  }

  get #members(): readonly GroupMember[] {
    return this.#store.handle.members;
  }

  #response(): { readonly header: MemberListResponse["header"]; readonly members: readonly Member[] } {
    const { configuration } = this.#store.handle.status();
    const members = this.#members.map(
      (member): Member => ({
        id: BigInt(member.id),
        name: member.name,
        peerUrls: [`http://${member.address}`],
        clientUrls: [...member.clientUrls],
        isLearner: member.role === "learner",
        isAcceptor: member.acceptor === true,
        isDataOnly: isDataOnly(configuration, member),
      }),
    );
    // The members do not belong to a revision of the store. etcd sends 0 too.
    return { header: { ...this.#store.headerNow(), revision: 0 }, members };
  }

  /** The `host:port` of the only peer URL. etcd allows several. */
  #addressOf(urls: readonly string[]): string {
    const address = splitAddress(/^https?:\/\/([^?#\p{Cc}]+)$/u.exec(urls[0] ?? "")?.[1] ?? "");
    if (urls.length !== 1 || address === undefined || address.port === 0) throw new EtcdError("MEMBER_BAD_URLS");
    return `${address.host}:${address.port}`;
  }
}
