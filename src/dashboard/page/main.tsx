import { render } from 'preact'
import { useEffect, useLayoutEffect, useState } from 'preact/hooks'
import type { Action } from '../api.js'
import { plural } from '../format.js'
import { Charts } from './charts.js'
import { ask, tokenItem, useAnswer, useTicks } from './data.js'
import { Events } from './events.js'
import { Explanation } from './explanation.js'
import { Heat, Hottest } from './heat.js'
import { Choice, clockText, PageContext } from './parts.js'
import type { Page, Subject } from './parts.js'
import { Regions } from './regions.js'
import { Summary } from './summary.js'
import { Locks, Operators, Slowest, Stores } from './tables.js'
import { Topology } from './topology.js'

const themeItem = 'karst-theme'
const unauthorized = 401
/** On top of `refreshMs`, so that the answer that PD keeps has expired. */
const slackMs = 500
const sections = { heat: 'Heat', topology: 'Topology', latency: 'Latency', stores: 'Stores', operators: 'Operators', locks: 'Locks' }

/** That of the system, until somebody chooses. */
function useTheme(): readonly [isDark: boolean, toggle: () => void] {
  const [system] = useState(() => matchMedia('(prefers-color-scheme: dark)'))
  const wanted = (): string => localStorage.getItem(themeItem) ?? (system.matches ? 'dark' : 'light')
  const [theme, setTheme] = useState(wanted)
  useEffect(() => { system.onchange = () => { setTheme(wanted()) } }, [])
  useLayoutEffect(() => { document.documentElement.dataset.theme = theme }, [theme])
  return [theme === 'dark', () => {
    localStorage.setItem(themeItem, theme === 'dark' ? 'light' : 'dark')
    setTheme(wanted())
  }]
}

function TokenForm({ why }: { readonly why: string }) {
  const onSubmit = (event: SubmitEvent): void => {
    event.preventDefault()
    sessionStorage.setItem(tokenItem, (event.currentTarget as HTMLElement).querySelector('input')!.value.trim())
  }
  return (
    <form class="panel" onSubmit={onSubmit}>
      <p>Access denied: {why}.</p>
      <label>Token <input type="password" required pattern="[ -~]+" autocomplete="current-password" /></label>
      <button class="primary">Open</button>
    </form>
  )
}

function Panels(shown: Pick<Page, 'overview' | 'isDark' | 'seconds'>) {
  const [subject, explain] = useState<Subject | undefined>(undefined)
  const [acted, setActed] = useState({ count: 0, refusal: '' })
  const [isPlayground, setPlayground] = useState(true)
  const { value: playground } = useAnswer('playground', {}, isPlayground && [shown.overview.atMs, acted.count])
  useEffect(() => { setPlayground(playground !== null) }, [playground])
  const act = async (action: Action): Promise<void> => {
    const { failure } = await ask('playground', { ...action }, 'POST')
    setActed(({ count }) => ({ count: count + 1, refusal: failure?.text ?? '' }))
  }
  return (
    <PageContext.Provider value={{ ...shown, playground: playground ?? null, explain, act }}>
      <Summary /><Heat /><Hottest /><Topology /><Events /><Regions /><Charts /><Stores /><Operators /><Locks /><Slowest />
      {subject && <Explanation {...subject} />}
      {acted.refusal !== '' &&
        <p class="toast bad" role="alert">{acted.refusal} <button onClick={() => setActed({ ...acted, refusal: '' })}>Close</button></p>}
    </PageContext.Provider>
  )
}

function App() {
  const [isDark, toggleTheme] = useTheme()
  const [seconds, setSeconds] = useState(300)
  const [refreshMs, setRefreshMs] = useState(slackMs)
  const { value: overview, failure } = useAnswer('overview', {}, useTicks(refreshMs + slackMs))
  useEffect(() => {
    if (overview === undefined) return
    setRefreshMs(overview.refreshMs)
    document.title = overview.problemCount === 0 ? 'karst' : `karst: ${plural(overview.problemCount, 'problem')}`
  }, [overview])
  return <>
    <header class="top">
      <h1><img src="/dashboard/icon.svg" alt="" />karst</h1>
      <nav>{overview && Object.entries(sections).map(([id, name]) => <a href={`#${id}`}>{name}</a>)}</nav>
      <div class="tools">
        {overview && <span class="muted">cluster {overview.clusterId}</span>}
        <Choice label="Period" options={[[300, '5 min'], [900, '15 min'], [3_600, '1 h']]} value={seconds} onChange={setSeconds} />
        <button onClick={toggleTheme}>{isDark ? 'Light' : 'Dark'}</button>
      </div>
    </header>
    <main class={failure === undefined ? '' : 'stale'}>
      {failure?.code === unauthorized ? <TokenForm why={failure.text} /> : <>
        {overview && <Panels overview={overview} isDark={isDark} seconds={seconds} />}
        {failure && <p class="toast bad" role="alert">{failure.text}. {overview && `Showing data from ${clockText(overview.atMs)}.`}</p>}
      </>}
    </main>
  </>
}

render(<App />, document.getElementById('app')!)
