import { render } from 'preact'
import { useEffect, useLayoutEffect, useState } from 'preact/hooks'
import type { Action, Overview } from '../api.js'
import { printable, staleAfterMs, verdictOf } from '../format.js'
import { Charts } from './charts.js'
import { fetchApi, tokenItem, urlOf, useApi, useTicks } from './data.js'
import { Events } from './events.js'
import { Explanation } from './explanation.js'
import { Heat, Hottest } from './heat.js'
import { HistoryPage } from './history.js'
import { HostPage } from './host.js'
import { NodePage } from './node.js'
import { Notices } from './notices.js'
import { Choice, clockText, PageContext, type Page, type Subject } from './parts.js'
import { usePlace } from './place.js'
import { Regions } from './regions.js'
import { useRoute, type Route } from './route.js'
import { Search } from './search.js'
import { Summary } from './summary.js'
import { Locks, Nodes, Operators, Slowest, Stores } from './tables.js'
import { Toast, type Outcome } from './toast.js'
import { Topology } from './topology.js'
import { UnavailableKeys } from './unavailable.js'
import { CutZones, Zones, zonesOf } from './zones.js'

const themeItem = 'karst-theme'
const unauthorized = 401
/** Added to `refreshMs`, so that PD's cached response has expired by the next request. */
const slackMs = 500
const sections = {
  health: 'Health',
  heat: 'Heat',
  topology: 'Nodes',
  zones: 'Zones',
  search: 'Find',
  latency: 'Requests',
  stores: 'Stores',
  operators: 'Operators',
  locks: 'Locks',
  history: 'History',
}
const periods = [
  [300, '5 min'],
  [900, '15 min'],
  [3_600, '1 h'],
] as const

/** The colour theme: the system's, until the user chooses one. */
function useTheme(): readonly [isDark: boolean, toggle: () => void] {
  const [system] = useState(() => matchMedia('(prefers-color-scheme: dark)'))
  const wanted = (): string => localStorage.getItem(themeItem) ?? (system.matches ? 'dark' : 'light')
  const [theme, setTheme] = useState(wanted)
  useEffect(() => {
    system.onchange = () => {
      setTheme(wanted())
    }
  }, [])
  useLayoutEffect(() => {
    document.documentElement.dataset.theme = theme
  }, [theme])
  return [
    theme === 'dark',
    () => {
      localStorage.setItem(themeItem, theme === 'dark' ? 'light' : 'dark')
      setTheme(wanted())
    },
  ]
}

function TokenForm({ why }: { readonly why: string }) {
  const onSubmit = (event: SubmitEvent): void => {
    event.preventDefault()
    sessionStorage.setItem(tokenItem, (event.currentTarget as HTMLElement).querySelector('input')!.value.trim())
  }
  return (
    <form class="panel" onSubmit={onSubmit}>
      <p>Access denied: {why}.</p>
      <label>
        Token <input type="password" required pattern="[ -~]+" autocomplete="current-password" />
      </label>
      <button class="primary">Open</button>
    </form>
  )
}

function subjectOf(text: string | null): Subject | undefined {
  const [, subject, name = ''] = /^(region|store|scheduler)\/(.+)$/.exec(text ?? '') ?? []
  return subject === undefined ? undefined : { subject: subject as Subject['subject'], name }
}

const nodePath = /^(store|pd|host)\/(.+)$/s

/** The browser's title: what is open, and the cluster's state unless it is healthy. */
function titleOf({ path, query }: Route, state: string | undefined): string {
  const [, role, name] = nodePath.exec(path) ?? []
  const explained = subjectOf(query.get('explain'))
  const parts = [
    explained && `${explained.subject} ${explained.name}`,
    role === undefined ? path === 'history' && 'history' : `${role === 'pd' ? 'PD' : role} ${name}`,
    state === undefined || state === 'Healthy' ? 'karst' : `karst: ${state.toLowerCase()}`,
  ]
  return printable([...new Set(parts)].filter(Boolean).join(' · '))
}

function Panels({
  isStale,
  ...shown
}: Pick<Page, 'overview' | 'isDark' | 'seconds' | 'route'> & { readonly isStale: boolean }) {
  const {
    route,
    route: { path },
  } = shown
  const subject = subjectOf(route.query.get('explain'))
  const explain = (next: Subject | undefined): void => {
    route.overlay('explain', next && `${next.subject}/${next.name}`)
  }
  const [, role, name = ''] = nodePath.exec(path) ?? []
  usePlace(route, isStale)
  const [actions, setActions] = useState(0)
  const [outcome, setOutcome] = useState<Outcome | undefined>(undefined)
  const isHealthy = verdictOf(shown.overview) === 'Healthy'
  useEffect(() => {
    if (isHealthy) setOutcome(last => (last?.isRefused ? undefined : last))
  }, [isHealthy])
  const [isPlayground, setPlayground] = useState(true)
  const { value: playground } = useApi('playground', {}, isPlayground && [shown.overview.atMs, actions])
  useEffect(() => {
    setPlayground(playground !== null)
  }, [playground])
  const act = async (action: Action): Promise<void> => {
    setOutcome(undefined)
    const { value, failure } = await fetchApi('playground', { ...action }, 'POST')
    const text = failure?.text ?? value?.notes.at(-1)?.text
    setActions(count => count + 1)
    if (text !== undefined) setOutcome({ text, isRefused: failure !== undefined })
  }
  return (
    <PageContext.Provider value={{ ...shown, playground: playground ?? null, explain, act }}>
      {path === 'history' ? (
        <HistoryPage />
      ) : role === 'host' ? (
        <HostPage key={path} name={name} />
      ) : role !== undefined ? (
        <NodePage key={path} role={role as 'store' | 'pd'} name={name} />
      ) : (
        <>
          <Summary />
          <Heat />
          <Hottest />
          <Topology />
          <Events />
          <UnavailableKeys />
          <Zones />
          <Search />
          <Regions />
          <Charts />
          <Nodes />
          <Stores />
          <Operators />
          <Locks />
          <Slowest />
        </>
      )}
      {subject && !isStale && <Explanation key={route.query.get('explain')} {...subject} />}
      {outcome && <Toast outcome={outcome} onClose={() => setOutcome(undefined)} />}
    </PageContext.Provider>
  )
}

/** Help closes on Escape, and on a click elsewhere. */
function closeHelp(event: Event): void {
  const isKey = event instanceof KeyboardEvent
  if (isKey && event.key !== 'Escape') return
  for (const help of document.querySelectorAll<HTMLDetailsElement>('details.help[open]')) {
    if (isKey || !help.contains(event.target as Node)) help.open = false
  }
}

/** Replaces all panels while PD does not respond, because none of their figures is known to be current. */
const NoData = ({ reason, last }: { readonly reason: string; readonly last: Overview | undefined }) => (
  <section id="no-data" class="panel bad" role="alert">
    <h2>No current data</h2>
    <p>{reason}.</p>
    {last && (
      <p>
        At {clockText(last.atMs)}, when PD last responded, the state was: {verdictOf(last)}. The page keeps trying.
      </p>
    )}
    <CutZones />
  </section>
)

function App() {
  const [isDark, toggleTheme] = useTheme()
  const route = useRoute()
  const [seconds] = periods.find(([one]) => one === Number(route.query.get('seconds'))) ?? periods[0]
  const [refreshMs, setRefreshMs] = useState(slackMs)
  const { value: overview, failure, receivedAtMs = 0 } = useApi('overview', {}, useTicks(refreshMs + slackMs))
  const isOverdue = overview !== undefined && !document.hidden && Date.now() - receivedAtMs > staleAfterMs(overview)
  const staleReason = failure?.text ?? (isOverdue ? 'Waiting for PD to respond' : undefined)
  const isStale = staleReason !== undefined
  const state = isStale ? 'No data' : overview && verdictOf(overview)
  useEffect(() => {
    if (overview !== undefined) setRefreshMs(overview.refreshMs)
  }, [overview])
  const title = titleOf(route, state)
  useLayoutEffect(() => {
    document.title = title
  }, [title])
  return (
    <>
      <header class="top">
        <h1>
          <img src={urlOf('icon.svg')} alt="" />
          karst
        </h1>
        <nav aria-label="Panels">
          {overview &&
            Object.entries(sections).map(
              ([id, name]) => (id !== 'zones' || zonesOf(overview).length > 1) && <a href={route.href(id)}>{name}</a>,
            )}
        </nav>
        <div class="tools">
          {overview && <span class="muted">cluster {overview.clusterId}</span>}
          <Choice
            label="Period"
            options={periods}
            value={seconds}
            onChange={next => route.set({ seconds: next, zoom: undefined })}
          />
          <button onClick={toggleTheme}>{isDark ? 'Light' : 'Dark'}</button>
        </div>
        {overview && !isStale && <Notices overview={overview} route={route} />}
      </header>
      {failure?.code === unauthorized ? (
        <main>
          <TokenForm why={failure.text} />
        </main>
      ) : (
        <>
          {isStale && (
            <main>
              <NoData reason={staleReason} last={overview} />
            </main>
          )}
          {overview && (
            <main hidden={isStale}>
              <Panels {...{ overview, isDark, seconds, route, isStale }} />
            </main>
          )}
        </>
      )}
    </>
  )
}

for (const type of ['keydown', 'pointerdown']) document.addEventListener(type, closeHelp)
render(<App />, document.getElementById('app')!)
