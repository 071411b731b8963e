// SPDX-License-Identifier: Apache-2.0
// Channels, their releases and rollouts.
import { ApiError, get, post } from "./api.js";
import { h } from "./dom.js";
import { bytes, count, duration, number, sentence, time } from "./format.js";
import { problem, problemCard } from "./issues.js";
import { pageButton, pageObstacle, pollPass } from "./page-link.js";
import { link } from "./page.js";
import { mayRead, me } from "./session.js";
import { badge, button, card, command, confirmChange, empty, heading, icon, loaded, muted, table } from "./widgets.js";

const ROWS_PER_STEP = 50;
const FAILURES_SHOWN = 5;
/** The centre announces itself every 15 minutes. */
const SILENCE_SECONDS = 1800;
/** The message of each release in this channel is a version of Holdfast, or "paused". */
const UPGRADES = "holdfast.upgrade";

/**
 * The server's assessment of each line, worst first.
 * @type {{[state: string]: [Tone, string]}}
 */
const STATES = {
  failed: ["bad", "Failed"],
  behind: ["warn", "Behind"],
  unknown: ["unknown", "Unknown"],
  updating: ["busy", "Updating"],
  held: ["busy", "Held"],
  scheduled: ["busy", "Scheduled"],
  current: ["ok", "Up to date"],
};

/** @param {Progress} server */
const rank = ({ state }) => Object.keys(STATES).indexOf(state);

/** @param {Progress} server @returns {[Tone, string]} */
function condition({ state, reachable }) {
  const [tone, label] = STATES[state] ?? STATES.unknown;
  if (reachable !== false || state === "failed") return [tone, label];
  return [state === "behind" ? "bad" : "unknown", "Unreachable"];
}

/** @param {Progress} server */
const isObstacle = ({ state }) => state === "behind" || state === "unknown";

/** @param {Progress[]} servers */
const names = (servers) =>
  servers
    .slice(0, FAILURES_SHOWN)
    .map(({ site, node }) => `${site}/${node}`)
    .join(", ") + (servers.length > FAILURES_SHOWN ? ` and ${number(servers.length - FAILURES_SHOWN)} more` : "");

/** @param {Channel} channel */
const serversOf = ({ own, servers }) =>
  [own, ...servers].sort((a, b) => rank(a) - rank(b) || (a.site < b.site ? -1 : 1));

/** @param {Channel} channel */
const newest = ({ releases }) => releases[releases.length - 1];

/** @param {string} local */
const localTime = (local) => local.replace("T", " ");

/** @param {Release} release */
export const activation = ({ activate_at }) => (activate_at ? [localTime(activate_at), muted(" local time")] : "At once");

/** @param {Release} release */
export const audience = (release) => (release.audience === "@all" ? "All sites" : release.audience);

/** @param {Release} release */
export const releaseNote = ({ message, rollback_of }) =>
  rollback_of === undefined ? message : message.replace(/^back to /, "Rollback to ") || "Rollback";

/** @param {Release} release @param {Channel} channel @param {string} now the server's local time @returns {[Tone, string]} */
export function releaseState(release, { channel, releases, own }, now) {
  if (release.is_halted) return ["bad", "Halted"];
  if (release.release === own.active) {
    if (channel !== UPGRADES) return ["ok", "Serving"];
    if (own.phase === "active") return ["ok", "Installed"];
  }
  const due = release.activate_at && release.activate_at > now ? release.activate_at : now;
  const isReplaced = releases
    .slice(releases.indexOf(release) + 1)
    .some(
      (later) =>
        !later.is_halted && (later.activate_at ?? "") <= due && [release.audience, "@all"].includes(later.audience),
    );
  if (isReplaced) return ["idle", "Replaced"];
  if (channel === UPGRADES && release.message === "paused") return ["warn", "Paused"];
  return ["busy", due > now ? "Scheduled" : "Rolling out"];
}

/** @param {Channel} channel @param {string} now @returns {[Tone, string]} */
function channelState(channel, now) {
  const [worst] = serversOf(channel);
  const state = releaseState(newest(channel), channel, now);
  if (state[1] === "Halted" || state[1] === "Paused") return state;
  if (worst.state !== "updating" && worst.state !== "held") return STATES[worst.state] ?? STATES.unknown;
  return state[1] === "Scheduled" ? state : ["busy", "Rolling out"];
}

/** @param {string} channel @param {Release} release */
const releaseLink = (channel, release) =>
  h(
    "a.name",
    { href: link(["content", channel, release.release]) },
    channel === UPGRADES ? release.message : [release.release, " ", muted(releaseNote(release))],
  );

/** @param {string} channel @param {Progress} server */
const inUse = (channel, { active, version }) =>
  channel === UPGRADES ? (version ?? muted("unknown")) : (active ?? muted("nothing yet"));

/** @param {number} value @param {number} max @param {string} label */
const meter = (value, max, label) =>
  h("span.meter", null, h("progress", { max: max || 1, value: max ? value : 1, "aria-label": label }), label);

/** @param {Channel} channel */
export function rolloutProblems(channel) {
  const { release: id, message, is_halted, stages = [] } = newest(channel);
  const isUpgrade = channel.channel === UPGRADES;
  const release = isUpgrade ? message : id;
  const failed = serversOf(channel).filter(({ state }) => state === "failed");
  const reasons = failed
    .slice(0, FAILURES_SHOWN)
    .map(({ site, node, reason }) =>
      h("div", null, `${site}/${node}: ${sentence(reason ?? "no reason was reported")}`),
    );
  const more = failed.length > FAILURES_SHOWN && muted(`and ${number(failed.length - FAILURES_SHOWN)} more`);
  const publish = command(
    `meshctl ${isUpgrade ? "upgrade publish PACKAGE" : `content publish ${channel.channel} DIRECTORY`} --keys KEYS`,
  );
  if (is_halted || failed.length > 0) {
    return [
      problem({
        tone: "bad",
        title: is_halted
          ? `The rollout of ${channel.channel} ${release} is halted`
          : `${channel.channel} failed on ${count(failed.length, "server")}`,
        cause: [
          is_halted &&
            h("div", null, "A server of an early stage failed its check, so later stages do not get this release."),
          reasons,
          more,
        ],
        next: [
          isUpgrade
            ? "Publish a corrected package, or the previous one to go back:"
            : "Fix the cause. To replace the release, roll back, or publish a corrected one with the channel's keys:",
          publish,
        ],
      }),
    ];
  }
  const next = stages.findIndex(({ is_opened }) => !is_opened);
  const late = serversOf(channel).filter(isObstacle);
  if (late.length > 0) {
    const blocking = late.filter(({ stage }) => stage === next);
    return [
      problem({
        tone: "warn",
        title:
          blocking.length > 0
            ? `Stage ${next} of ${channel.channel} ${release} is waiting for ${names(blocking)}`
            : `${channel.channel} is not up to date on ${names(late)}`,
        cause: late.slice(0, FAILURES_SHOWN).map(({ site, node, reachable, issue }) =>
          h("div", null, sentence(reachable === false || !issue ? `${site}/${node} is unreachable` : issue.message)),
        ),
        next: ["Find out what keeps the server from receiving it:", command(`meshctl why ${names(late.slice(0, 1))}`)],
      }),
    ];
  }
  if (stages[next - 1]?.servers !== 0) return [];
  return [
    problem({
      tone: "warn",
      title: `The rollout of ${channel.channel} ${release} will continue untested`,
      cause: `Stage ${next} (${stages[next - 1].sites}) has no servers, so the next one opens after the hold time.`,
      next: ["If that is a mistake, publish it again with other stages:", publish],
    }),
  ];
}

/** @param {Content} content */
function silence({ channels, fresh_seconds: age }) {
  if (me().role === "central" || channels.length === 0 || (age !== undefined && age < SILENCE_SECONDS)) return [];
  return [
    problem({
      tone: "unknown",
      title: "The centre may have newer releases",
      cause:
        age === undefined
          ? "This server has not heard from the centre yet."
          : `This server last heard from the centre ${duration(age)} ago.`,
      next: "Check the connection under Site. Current content is still served.",
    }),
  ];
}

/** @param {import("./page.js").Page} page @returns {Polled<Content>} */
export const pollContent = (page) => page.poll(4, loadContent);

/** Whether the latest data had a content issue. The frame marks the tab with it. */
export const contentAlert = { isRaised: false };

/** @returns {Promise<Content>} */
async function loadContent() {
  /** @type {Content} */
  const content = await get(["content"], { max_age: 15 });
  contentAlert.isRaised = content.channels.some((channel) => serversOf(channel).some(({ issue }) => issue));
  return content;
}

/**
 * The channels to show beside a list of sites. A large fleet's are requested only if a site has a content issue.
 * @param {Site[]} sites
 * @returns {Promise<Channel[]>}
 */
export async function troubledChannels(sites) {
  contentAlert.isRaised = sites.some(({ trouble }) => trouble.some(({ issue }) => issue.code.startsWith("content_")));
  if (!contentAlert.isRaised || me().role !== "central" || !mayRead("_content")) return [];
  return (await loadContent()).channels.filter(newest);
}

/** @type {View} */
export function contentView(page) {
  const content = pollContent(page);
  /** @param {Channel} channel @param {string} now */
  function row(channel, now) {
    const [latest, servers] = [newest(channel), serversOf(channel)];
    const done = servers.filter(({ state }) => state === "current").length;
    return [
      h("a.name", { href: link(["content", channel.channel]) }, channel.channel),
      badge(...channelState(channel, now)),
      inUse(channel.channel, channel.own),
      releaseLink(channel.channel, latest),
      meter(done, servers.length, `${number(done)} of ${number(servers.length)}`),
    ];
  }
  return () => [
    heading("Content", []),
    loaded(content, (data) => {
      const channels = data.channels.filter(newest);
      return [
        problemCard([...channels.flatMap(rolloutProblems), ...silence(data)]),
        card(
          "Channels",
          channels.length > 0
            ? table(
                ["Channel", "State", "Serving here", "Newest release", "Servers up to date"],
                channels.map((one) => row(one, data.local_time)),
              )
            : empty(
                "Nothing is published yet.",
                "Publishing needs the mesh's keys. Run this where they are kept:",
                command("meshctl content publish CHANNEL DIRECTORY --keys KEYS"),
              ),
        ),
      ];
    }),
  ];
}

/** @param {Release} release @param {Progress[]} servers */
function stageList({ release, stages = [], is_halted, hold_seconds = 0 }, servers) {
  return h(
    "ol.stages",
    null,
    stages.map((stage, index) => {
      const own = servers.filter((one) => [one.target, one.intended].includes(release) && one.stage === index + 1);
      const done = own.filter(({ state }) => state === "current").length;
      const late = own.filter(isObstacle);
      const total = stage.servers ?? own.length;
      /** @type {[Tone, string]} */
      let state = ["busy", `${number(done)} of ${count(total, "server")} updated`];
      if (own.some((one) => one.state === "failed")) state = ["bad", "Failed"];
      else if (late.length > 0) state = ["warn", `Waiting for ${names(late)}`];
      else if (!stage.is_opened)
        state = [
          "idle",
          is_halted ? "Will not open" : `Opens after stage ${index} is healthy for ${duration(hold_seconds)}`,
        ];
      else if (stage.servers === 0 && !is_halted) state = ["warn", "Has no servers"];
      else if (stages[index + 1]?.is_opened || (total > 0 && done === total)) state = ["ok", "Done"];
      else if (is_halted) state = ["bad", "Halted"];
      else if (total === 0)
        state = ["busy", me().role === "central" ? "Open; no server has reported" : "Open at other sites"];
      return h(
        "li",
        null,
        icon(state[0]),
        h("div", null, h("strong", null, `Stage ${index + 1}: ${stage.sites}`), h("div.note", null, state[1])),
      );
    }),
  );
}

/** @param {Progress} server @param {Channel} channel */
function progressRow(server, { channel, releases }) {
  const target = releases.find(({ release }) => release === server.target);
  const isUnaware = server.intended !== undefined && server.intended !== server.target && server.phase === "active";
  let note = server.reason;
  /** @param {string | undefined} id */
  const label = (id) => (channel === UPGRADES && releases.find(({ release }) => release === id)?.message) || id;
  if (isUnaware) note ??= `should serve ${label(server.intended)}`;
  if (label(server.target) === "paused") note ??= "the rollout is paused";
  if (server.phase === "held")
    note ??= target?.is_halted ? "the rollout is halted" : `until stage ${server.stage ?? ""} opens`;
  if (server.phase === "ready" && server.active === server.target) note ??= "being checked";
  if (server.phase === "ready")
    note ??= target?.activate_at ? `until ${localTime(target.activate_at)}` : "waiting for the site's other servers";
  const unreported = server.phase === "unknown" ? "never" : "now";
  return [
    [h("span.name", null, server.site), muted(` ${server.node}`)],
    [badge(...condition(server)), " ", muted(note)],
    inUse(channel, server),
    isUnaware || server.phase === "unknown"
      ? muted("–")
      : meter(
          server.bytes_here,
          server.bytes_all,
          `${Math.floor((100 * server.bytes_here) / server.bytes_all) || (server.bytes_all ? 0 : 100)}% of ${label(server.target)}`,
        ),
    server.told_seconds === undefined ? unreported : `${duration(server.told_seconds)} ago`,
  ];
}

/** @type {View} */
export function channelView(page) {
  const name = page.path[1];
  const content = pollContent(page);
  const pass = pollPass(page);
  let limit = ROWS_PER_STEP;

  /** @param {Release} latest @param {boolean} isScheduled */
  const rollBack = (latest, isScheduled) =>
    confirmChange(
      {
        title: `Roll back ${name} ${latest.release}?`,
        body: `${isScheduled ? "This cancels the scheduled release. " : ""}Every site that gets this channel returns to the files before ${latest.release}. Undoing that needs the channel's keys.`,
        action: "Roll back",
        isDestructive: true,
      },
      async () => {
        /** @type {Content} */
        const current = await get(["content"]);
        if (current.channels.find(({ channel }) => channel === name)?.releases.at(-1)?.release !== latest.release) {
          throw new ApiError(409, "not_newer", "a newer release has arrived; check it before you roll back");
        }
        const { release } = await post(["content", "rollback", name]);
        content.refresh();
        return `Rolled back as release ${release}.`;
      },
    );
  const verify = () =>
    confirmChange(
      {
        title: `Verify ${name}?`,
        body: "This server reads all files of the channel, and downloads damaged ones again.",
        action: "Verify",
      },
      () =>
        post(["content", "verify", name]).then(
          ({ chunks, damaged }) => `Read ${count(chunks, "chunk")}; ${number(damaged)} damaged.`,
        ),
    );

  return () =>
    loaded(content, (data) => {
      const channel = data.channels.filter(newest).find((one) => one.channel === name);
      if (!channel)
        return empty(`There is no channel “${name}”.`, h("a", { href: link(["content"]) }, "Show all channels"));
      const [latest, servers, now] = [newest(channel), serversOf(channel), data.local_time];
      const isUpgrade = name === UPGRADES;
      const obstacle = !isUpgrade && pageObstacle(pass, channel);
      const canRollBack = !isUpgrade && channel.releases.length > 1 && latest.rollback_of === undefined;
      return [
        heading(
          [name, " ", badge(...channelState(channel, now))],
          [["Content", link(["content"])]],
          pageButton(pass, name),
          h("a.button", { href: link(["content", name, latest.release]) }, "Files and changes"),
          me().operator === "act"
            ? [
                button("Verify files", verify),
                canRollBack &&
                  button("Roll back", () => rollBack(latest, (latest.activate_at ?? "") > now), "plain.caution"),
              ]
            : !isUpgrade && muted("Rolling back needs _operator:w"),
        ),
        obstacle && h("p.page-obstacle", null, obstacle),
        me().shares_origin &&
          pass.data?.pages.includes(name) &&
          h(
            "p.page-obstacle",
            null,
            "This page shares the console's address and could take it over. Ask your operator to set content.listen to auto.",
          ),
        problemCard([...rolloutProblems(channel), ...silence(data)]),
        latest.stages &&
          channelState(channel, now)[1] !== "Paused" &&
          card(`Stages of ${isUpgrade ? latest.message : latest.release}`, stageList(latest, servers)),
        card("Progress by site", [
          table(
            ["Site", "State", isUpgrade ? "Running" : "Serving", "Downloaded", "Reported"],
            servers.slice(0, limit).map((one) => progressRow(one, channel)),
          ),
          servers.length > limit &&
            h(
              "footer",
              null,
              button(`Show more (${number(servers.length - limit)} left)`, () => {
                limit += ROWS_PER_STEP;
                page.update();
              }),
            ),
        ]),
        card("Releases", [
          table(
            ["Release", "State here", "Published", "Activates", "Size", "For"],
            [...channel.releases]
              .reverse()
              .map((one) => [
                releaseLink(name, one),
                badge(...releaseState(one, channel, now)),
                time(one.created_ms),
                activation(one),
                [bytes(one.bytes), muted(` ${count(one.files, "file")}`)],
                audience(one),
              ]),
          ),
          h(
            "footer.stack",
            null,
            muted("Returning to any other release needs the channel's keys:"),
            command(`meshctl ${isUpgrade ? "upgrade publish PACKAGE" : `content rollback ${name} RELEASE`} --keys KEYS`),
          ),
        ]),
      ];
    });
}
