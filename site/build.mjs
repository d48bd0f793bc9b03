/**
 * `npm run docs [-- <folder>]`: renders the documents of the package as a site, with Eleventy.
 * The site has the folders of the package, and every address in it is relative, so it opens from
 * disk. It has no script, and loads nothing from elsewhere (SPEC U8).
 */
import { readdirSync, readFileSync, rmSync } from 'node:fs'
import { join, resolve } from 'node:path'
import { pathToFileURL } from 'node:url'
import { ensureInstalled, root } from '../scripts/install.mjs'
import { addressOf, framed, HOME, navigationOf, pageOf } from './frame.mjs'

const USUAL_FOLDER = join(root, '.compiled-docs')
const folder = resolve(process.argv[2] ?? USUAL_FOLDER)
ensureInstalled()
const { default: Eleventy } = await import('@11ty/eleventy')
const { default: highlighting } = await import('@11ty/eleventy-plugin-syntaxhighlight')
const { slug } = await import('github-slugger')

process.chdir(root)
const read = path => readFileSync(path, 'utf8')
const filesIn = directory =>
  readdirSync(directory, { recursive: true, withFileTypes: true }).filter(entry => entry.isFile())
    .map(entry => join(entry.parentPath, entry.name).replaceAll('\\', '/')).sort()

const docs = filesIn('docs')
const examples = filesIn('examples')
const documents = [HOME, 'CHANGELOG.md', ...docs].filter(path => path.endsWith('.md'))
const navigation = navigationOf(read(HOME))

/** By the path of its source, the Markdown of each page. Code and folders get a page, too. */
const pages = new Map([
  ...documents.map(path => [path, read(path)]),
  ...examples.map(path => [path, `# ${path}\n\n~~~~ts\n${read(path)}~~~~\n`]),
  ['Dockerfile', `# Dockerfile\n\n~~~~docker\n${read('Dockerfile')}~~~~\n`],
  ...['deploy/compose.yaml', 'deploy/helm/values.yaml']
    .map(path => [path, `# ${path}\n\n~~~~yaml\n${read(path)}~~~~\n`]),
  ['examples/pipeline', listOf('examples/pipeline')]
])

function listOf (directory) {
  const lines = filesIn(directory)
    .map(path => `- [${path}](${path.slice(directory.lastIndexOf('/') + 1)})`)
  return `# ${directory}\n\n${lines.join('\n')}\n`
}

function titleOf (markdown) {
  return /^# (.*)$/m.exec(markdown)?.[1] ?? 'Millpond'
}

/** Headings get the anchors that GitHub gives them, so that one link works in both places. */
function addAnchors ({ tokens }) {
  for (const [at, token] of tokens.entries()) {
    if (token.type === 'heading_open') token.attrSet('id', slug(tokens[at + 1].content))
  }
}

function configure (config) {
  config.setUseGitIgnore(false)
  config.addPlugin(highlighting, { preAttributes: { tabindex: 0 } })
  config.amendLibrary('md', markdown => {
    // Documents have text such as <cache>, which is no element.
    markdown.set({ html: false }).core.ruler.push('anchors', addAnchors)
  })
  const sources = new Map([...pages.keys()].map(path => [`/${pageOf(path)}`, path]))
  for (const [path, markdown] of pages) {
    config.addTemplate(`${path}.md`, markdown, {
      permalink: pageOf(path),
      templateEngineOverride: 'md'
    })
  }
  config.addTransform('frame', function (html) {
    const path = sources.get(this.page.url.replace(/\/$/, '/index.html'))
    const body = html.replaceAll(
      /(?<=<a href=")[^"]+/g,
      link => addressOf(link, path, target => pages.has(target))
    )
    return framed({ path, title: titleOf(pages.get(path)), body, navigation })
  })
  const assets = docs.filter(path => !path.endsWith('.md')).map(path => [path, path])
  config.addPassthroughCopy({ ...Object.fromEntries(assets), 'site/site.css': 'site.css' })
}

// A page that was removed must not stay. A folder of the caller is not ours to empty.
if (folder === USUAL_FOLDER) rmSync(folder, { recursive: true, force: true })
await new Eleventy('site', folder, { quietMode: true, configPath: false, config: configure })
  .write()
console.log(`Open ${pathToFileURL(join(folder, pageOf(HOME)))}`)
