/* Made by learn.py: what an idle agent runs, then the rest of what an idle scheduler runs. */
SECTIONS { .text.idle : {
*(
.text*._RINvM*NtC*5alloc3stre7replaceReEC*6aurora .text*._RINvMNtC*4core3stre4findRScEC*6aurora
.text*._RINvMNtC*4core3stre4findReEC*6aurora
.text*._RINvNtC*3std2io19default_read_to_endINt*4TakeNtNt*2fs4FileEEC*6aurora
.text*._RINvNtC*3std2io19default_read_to_endNtNt*2fs4FileE* .text*._RINvNtC*3std2io19default_read_to_endRNtNt*2fs4FileE*
.text*._RINvNtC*4core3ptr13drop_in_placeINtNtC*10async_task4task4TaskTuuEEEC*6aurora
.text*._RINvNtC*4core3ptr13drop_in_placeINtNtC*10async_task4task4TaskbEEC*6aurora
.text*._RINvNtC*4core3ptr13drop_in_placeINtNtNtC*5alloc3vec9into_iter8IntoIterNtNt*6string6StringEEC*6aurora
.text*._RINvNtC*4core3ptr13drop_in_placeNtNtNtC*3std2io5error5ErrorE*
.text*._RINvNtC*4core3ptr13drop_in_placeNtNtNtC*6aurora6access5audit8AuditLogE*
.text*._RINvNtC*4core3ptr13drop_in_placeSINtNtC*5alloc5boxed3BoxDINtNtNt*3ops8function6FnOnceuEp6OutputuNtNt*6marker4SendEL_EEC*3std
.text*._RINvNvM*NtC*5alloc7raw_vecINt*11RawVecInnerpE7reserve21do_reserve_and_handleNtNt*5alloc6GlobalE*
.text*._RINvNvNtC*3std2io19default_read_to_end16small_probe_readNtNt*2fs4FileE*
.text*._RINvNvNtC*3std2io19default_read_to_end16small_probe_readRNtNt*2fs4FileE*
.text*._RNCINvNtNtNtC*6aurora3net5http16server6acceptNtNtNt*5agent7observe8ObserverE0*
.text*._RNCNCINvNtNtNtC*6aurora3net5http16server6acceptNtNtNt*5agent7observe8ObserverE00*
.text*._RNCNvM*NtC*6aurora6accessNt*6Access6follow0* .text*._RNCNvNtNtC*6aurora6daemon5agent3run0*
.text*._RNCNvNtNtNtC*6aurora5agent4host6limits10watch_disk0*
.text*._RNCNvNtNtNtC*6aurora5agent4host6limits10watch_room0*
.text*._RNCNvNtNtNtC*6aurora5agent4host6limits12watch_memory0*
.text*._RNCNvNtNtNtC*6aurora5agent4host6limits13remove_strays0* .text*._RNCNvNtNtNtC*6aurora5agent4host9sandboxes3run0*
.text*._RNvC*6aurora4main
.text*._RNvM*NtC*10async_task3rawINt*7RawTaskINtC*14async_executor15AsyncCallOnDropNCINvNtC*6aurora2rt5nameduE0NCINvM*Nt*8Executor11spawn_inneru*E0EuNCNv*8schedule0uE11clone_waker*
.text*._RNvM*NtC*10async_task3rawINt*7RawTaskINtC*14async_executor15AsyncCallOnDropNCINvNtC*6aurora2rt5nameduE0NCINvM*Nt*8Executor11spawn_inneru*E0EuNCNv*8schedule0uE3run*
.text*._RNvM*NtC*5alloc7raw_vecINt*6RawVechE8grow_one* .text*._RNvM*NtC*5alloc7raw_vecNt*11RawVecInner11finish_grow*
.text*._RNvM*NtNtC*3std2io5errorNt*5Error4kind .text*._RNvM*NtNtC*6aurora6daemon5flagsNt*6Values5is_on
.text*._RNvM*NtNtNtC*5alloc11collections5btree3mapINt*8BTreeMapNtNt*6string6String*E6insertC*6aurora
.text*._RNvM*NtNtNtC*5alloc11collections5btree3mapINt*8BTreeMapReNtNt*6string6StringE6insertC*6aurora
.text*._RNvM*NtNtNtC*5alloc11collections5btree3mapINt*8IntoIterNtNt*6string6String*E10dying_nextC*6aurora
.text*._RNvM*NtNtNtC*6aurora3net5http110connectionINt*10ConnectionNtNt*6socket6SocketNtNtNt*5agent7observe8ObserverE9take_head*
.text*._RNvMNtNtNtC*6aurora5agent4host5endedNt*8EndedLog4open .text*._RNvNtC*5alloc5boxed14box_new_uninit
.text*._RNvNtNtC*3std3sys2fs6rename .text*._RNvNtNtC*6aurora6daemon5agent3run
.text*._RNvNtNtC*6aurora6daemon7logging5start
.text*._RNvX*NtC*10async_task4taskINt*4TaskbENtNtNtC*4core6future6future6Future4pollC*6aurora
.text*._RNvX*NtC*3std2fsRNt*4FileNtNt*2io4Read14read_to_string
.text*._RNvX*NtC*5alloc6stringNt*6StringNtNtC*4core3fmt5Write10write_char
.text*._RNvX*NtC*5alloc6stringNt*6StringNtNtC*4core3fmt5Write9write_str
.text*._RNvX*NtC*5alloc6stringNt*6StringNtNtC*4core3fmt7Display3fmt
.text*._RNvX*NtC*5alloc6stringNt*6StringNtNtC*4core5clone5Clone5clone
.text*._RNvX*NtC*9async_net4addreNt*6Sealed15to_socket_addrs
.text*._RNvX*NtNtC*3std2io5stdioRNt*6StderrNt*5Write9write_fmt
.text*._RNvX*NtNtC*4snow9resolvers7defaultNt*7Dh25519NtNt*5types2Dh2dh
.text*._RNvX*NtNtNtC*4core3fmt3num3implNt*7Display3fmt .text*._RNvX*NtNtNtC*4core3fmt3num3impmNt*7Display3fmt
.text*._RNvX*NtNtNtC*4core3fmt3num3imptNt*7Display3fmt .text*._RNvX*NtNtNtC*4core3fmt3num3impxNt*7Display3fmt
.text*._RNvX*NtNtNtC*4core3fmt3num3impyNt*7Display3fmt .text*._RNvXNtNtNtC*4core3fmt3num3imphNt*7Display3fmt
.text*.__mi_stat_counter_increase_mt .text*.__mi_stat_increase_mt .text*._mi_allocator_done .text*._mi_allocator_init
.text*._mi_arenas_collect .text*._mi_atomic_once_enter .text*._mi_atomic_once_release .text*._mi_auto_process_done
.text*._mi_auto_process_init .text*._mi_clock_now .text*._mi_clock_start .text*._mi_deferred_free .text*._mi_getenv
.text*._mi_is_heap_main .text*._mi_is_main_thread .text*._mi_is_redirected .text*._mi_option_get_fast
.text*._mi_options_init .text*._mi_options_post_init .text*._mi_os_alloc_aligned .text*._mi_os_canuse_large_page
.text*._mi_os_get_aligned_hint .text*._mi_os_good_alloc_size .text*._mi_os_has_overcommit .text*._mi_os_init
.text*._mi_os_page_size .text*._mi_os_virtual_address_bits .text*._mi_page_map_init .text*._mi_preloading
.text*._mi_prim_alloc .text*._mi_prim_clock_now .text*._mi_prim_getenv .text*._mi_prim_mem_init
.text*._mi_prim_random_buf .text*._mi_prim_thread_associate_default_theap .text*._mi_prim_thread_done_auto_done
.text*._mi_prim_thread_init_auto_done .text*._mi_random_init .text*._mi_random_reinit_if_weak .text*._mi_stats_init
.text*._mi_stats_merge_into .text*._mi_strlcat .text*._mi_strlcpy .text*._mi_strlen .text*._mi_strnicmp
.text*._mi_strnlen .text*._mi_strnstr .text*._mi_subproc .text*._mi_subproc_heap_main .text*._mi_theap_collect_retired
.text*._mi_theap_default_set .text*._mi_thread_id .text*._mi_thread_locals_done .text*._mi_thread_locals_init
.text*._mi_toupper .text*._mi_verbose_message .text*.main .text*.mi_arenas_get_count .text*.mi_free .text*.mi_heap_main
.text*.mi_heap_main_init .text*.mi_heap_stats_merge_to_subproc .text*.mi_option_get .text*.mi_option_get_clamp
.text*.mi_option_is_enabled .text*.mi_os_prim_alloc_at .text*.mi_process_attach .text*.mi_process_detach
.text*.mi_process_done .text*.mi_process_init .text*.mi_random_init_ex .text*.mi_stats_add .text*.mi_theap_collect
.text*.mi_theap_collect_ex .text*.mi_thread_init .text*.poly_hash_ad_internal .text*.ring_core_0_17_14__CRYPTO_memcmp
.text*.ring_core_0_17_14__OPENSSL_cpuid_setup .text*.ring_core_0_17_14__chacha20_poly1305_open_avx2
.text*.ring_core_0_17_14__chacha20_poly1305_seal_avx2 .text*.round .text.*10Additional* .text.*10AgentError*
.text.*10AtomicBool*9drop_slow* .text.*10ClusterJob*10dying_next* .text.*10Components*4next*
.text.*10Components*9next_back* .text.*10HashChoice* .text.*10HostConfig* .text.*10SignalData*
.text.*10SocketAddr*3fmt*7Display* .text.*10SocketAddr*7FromStr* .text.*10SpawnHooks*4drop*
.text.*10StderrLock*9write_str* .text.*10TaskReport*10ConvertVec* .text.*10ThreadInfo*9remove_kv*
.text.*10UnixStream*4pair* .text.*10Utf8Chunks* .text.*10clean_name* .text.*10cpuid_avx2* .text.*10drop_waker*7parking*
.text.*10get_output* .text.*10local_addr* .text.*10next_match* .text.*10open_files* .text.*10parse_size*
.text.*10poll_ready* .text.*10read_fence* .text.*10remove_dir* .text.*10resolve_dh* .text.*10send_tasks*
.text.*10split_once* .text.*10store_term*3run* .text.*10store_term*6vtable* .text.*10watch_room*6vtable*
.text.*10with_inner*4smol* .text.*10with_inner*6insert* .text.*10with_inner*6remove* .text.*11FrameReader*
.text.*11FrameReader*7receive* .text.*11FrameWriter* .text.*11HashBLAKE2s*4hkdf* .text.*11HashBLAKE2s*4hmac*
.text.*11HashBLAKE2s*5input* .text.*11HashBLAKE2s*5reset* .text.*11HashBLAKE2s*6result* .text.*11HashBLAKE2s*8hash_len*
.text.*11LevelFilter*7FromStr* .text.*11RealmSource* .text.*11Sip13Rounds*8fastrand* .text.*11StrSearcher*3new*
.text.*11TcpListener*4bind* .text.*11TcpListener*6accept* .text.*11all_reports* .text.*11alloc_state*
.text.*11as_radix_16* .text.*11check_fence* .text.*11clone_waker*12BlockOnWaker* .text.*11controllers*
.text.*11cpuid_count* .text.*11current_exe* .text.*11destructors* .text.*11finish_grow*13simple_logger*
.text.*11finish_grow*14async_executor* .text.*11finish_grow*20signal_hook_registry* .text.*11finish_grow*3std*
.text.*11finish_grow*4smol* .text.*11finish_grow*4snow* .text.*11finish_grow*6aurora* .text.*11finish_grow*8async_io*
.text.*11finish_grow*8blocking* .text.*11finish_grow*9async_net* .text.*11gethostname* .text.*11listen_also*
.text.*11listen_also*6vtable* .text.*11random_seed* .text.*11read_number* .text.*11resolve_kem* .text.*11serve_pages*
.text.*11sleep_until* .text.*11wake_by_ref*7parking* .text.*11write_fence* .text.*12AgentMessage*6encode*
.text.*12CipherChoice* .text.*12InnerReadDir*9drop_slow* .text.*12PlainRefusal*14StartupHandler*4halt*
.text.*12PlainRefusal*14StartupHandler*7respond* .text.*12RingResolver* .text.*12SimpleLogger* .text.*12SocketAddrV4*
.text.*12___rust_alloc* .text.*12__starts_with* .text.*12access_check* .text.*12destroy_cold* .text.*12drop_handler*
.text.*12featureflags* .text.*12format_inner* .text.*12free_percent* .text.*12init_wrapper* .text.*12insert_timer*
.text.*12make_handler* .text.*12mask_secrets* .text.*12pad_integral* .text.*12read_message* .text.*12remove_timer*
.text.*12resolve_hash* .text.*12sub_timespec* .text.*12thread_start* .text.*12trim_matches*6aurora*
.text.*12wait_timeout* .text.*12watch_limits* .text.*12watch_memory*3run* .text.*12watch_memory*6vtable*
.text.*12write_prefix* .text.*13AccessOptions* .text.*13AgentEnvelope* .text.*13EventListener*4smol*
.text.*13GenericNotify* .text.*13SessionConfig* .text.*13SessionStatus* .text.*13SplitInternal*4next*6aurora*
.text.*13SplitInternal*4snow* .text.*13SplitInternal*9next_back*6aurora* .text.*13__strip_prefix*
.text.*13async_channel*4News* .text.*13async_channel*7bounded* .text.*13async_channel*8try_send*6aurora*
.text.*13async_process*11clone_waker* .text.*13async_process*3run* .text.*13clone_subtree*6String*9SetValZST*
.text.*13divert_stderr*6vtable* .text.*13drop_in_place*10Connection*12PlainRefusal*11TideAdapter*
.text.*13drop_in_place*10Controller* .text.*13drop_in_place*12AgentMessage*
.text.*13drop_in_place*13EventListener*6aurora* .text.*13drop_in_place*13remove_strays*
.text.*13drop_in_place*15ConnectionError* .text.*13drop_in_place*4halt* .text.*13drop_in_place*5named*
.text.*13drop_in_place*5proto*9Attribute* .text.*13drop_in_place*6Access*6follow* .text.*13drop_in_place*6Target*
.text.*13drop_in_place*6accept*8Observer* .text.*13drop_in_place*7observe*9Listeners*
.text.*13drop_in_place*8IntoIter*7ReadDir* .text.*13drop_in_place*8IntoIter*8BTreeSet* .text.*13drop_in_place*8Unusable*
.text.*13drop_in_place*9FlagError* .text.*13drop_in_place*9TlsStream*3new* .text.*13drop_in_place*9TlsStream*7respond*
.text.*13drop_in_place*9sandboxes* .text.*13fmt_subsecond* .text.*13from_secs_f64* .text.*13is_whitespace*3std*
.text.*13is_whitespace*6aurora* .text.*13leave_no_core* .text.*13parse_request* .text.*13parse_version*
.text.*13response_head* .text.*13simd_contains*6aurora* .text.*13spec_new_impl* .text.*13write_message*
.text.*14AttributeValue*8grow_one* .text.*14Blake2sVarCore* .text.*14FieldElement51* .text.*14HandshakeError*4dial*
.text.*14HandshakeState*3new* .text.*14RegisterResult* .text.*14SymmetricState* .text.*14___rust_dealloc*
.text.*14___rust_realloc* .text.*14async_executor*3new* .text.*14do_count_chars* .text.*14event_listener*5State*
.text.*14grow_amortized*14async_executor* .text.*14grow_amortized*20signal_hook_registry*
.text.*14grow_amortized*8async_io* .text.*14grow_amortized*8blocking* .text.*14grow_amortized*9async_net*
.text.*14lock_contended* .text.*14parse_duration* .text.*14process_timers* .text.*14read_directory*
.text.*14read_to_string*5inner* .text.*14remove_dir_all* .text.*14serve_for_ever* .text.*14try_fill_bytes*
.text.*15ChildSpawnHooks*3run* .text.*15ConcurrentQueue*3pop* .text.*15ConcurrentQueue*4push*
.text.*15ConcurrentQueue*7TimerOp* .text.*15ConcurrentQueue*8grow_one* .text.*15ConnectionError*11FrameReader*
.text.*15ConnectionError*7Display* .text.*15HandshakeChoice* .text.*15PolymorphicIter* .text.*15ReportForwarder*
.text.*15SerializeStruct*5proto* .text.*15__with_file_name* .text.*15call_once_force*3now*
.text.*15call_once_force*6Logger* .text.*15crossbeam_utils* .text.*15from_utf8_lossy* .text.*15getrandom_inner*
.text.*15is_contained_in* .text.*15next_match_back* .text.*15parse_resources* .text.*15run_spawn_hooks*
.text.*15show_parameters* .text.*15spawn_unchecked*7logging*6vtable* .text.*15spawn_unchecked*8unparker*6vtable*
.text.*15system_hostname* .text.*16FallbackResolver* .text.*16SchedulerMessage*16SchedulerMessage*
.text.*16SchedulerMessage*6decode* .text.*16compute_metadata* .text.*16create_directory* .text.*16mix_key_and_hash*
.text.*16mul_base_clamped* .text.*16set_current_info* .text.*16small_probe_read*4Take*4File* .text.*16wait_with_parker*
.text.*17HandshakeModifier* .text.*17crc_u64_parallel3* .text.*17decode_error_kind* .text.*17digits_to_dec_str*
.text.*17join_generic_copy*6aurora* .text.*17process_timer_ops* .text.*17read_short_record* .text.*18BorrowedFormatItem*
.text.*18SpecFromIterNested*6Cloned*3set* .text.*18SpecFromIterNested*7ToOwned* .text.*18default_read_exact*6aurora*
.text.*18format_four_digits* .text.*18trim_start_matches* .text.*19ToSocketAddrsFuture*9into_iter*
.text.*19__from_vec_unchecked* .text.*19format_shortest_opt* .text.*19hashmap_random_keys* .text.*19is_bare_http10_line*
.text.*19pad_formatted_parts* .text.*19try_take_varint_u64* .text.*20decrypt_and_mix_hash*
.text.*20encrypt_and_mix_hash* .text.*20get_or_init_blocking* .text.*20signal_hook_registry*4Slot*
.text.*21async_global_executor* .text.*21detect_and_initialize* .text.*21do_reserve_and_handle*13simple_logger*
.text.*21do_reserve_and_handle*3std* .text.*21do_reserve_and_handle*6aurora* .text.*21remove_dir_all_modern*
.text.*21write_formatted_parts* .text.*22chacha20_poly1305_open* .text.*22chacha20_poly1305_seal*
.text.*23StatelessTransportState* .text.*24buffer_capacity_required* .text.*25offsetdatetime_systemtime*
.text.*25parse_headers_iter_uninit* .text.*25parse_next_component_back* .text.*25parse_with_uninit_headers*
.text.*25try_allocate_maybe_uninit* .text.*28___rust_begin_short_backtrace*11listen_also*
.text.*28___rust_begin_short_backtrace*13divert_stderr*
.text.*28___rust_begin_short_backtrace*15spawn_unchecked*6Keeper* .text.*28___rust_begin_short_backtrace*6global*
.text.*28___rust_begin_short_backtrace*7logging* .text.*28___rust_begin_short_backtrace*8unparker*
.text.*28___rust_begin_short_backtrace*9grow_pool* .text.*29fix_right_border_of_plentiful*
.text.*32float_to_decimal_common_shortest* .text.*3Arc*6Access* .text.*3Vec*4host*9Attribute* .text.*3fmt*5write*
.text.*3net*14read_ipv4_addr* .text.*3pad* .text.*3run*8TaskHost* .text.*3std*5Error*3fmt*7Display*
.text.*3sys*12canonicalize* .text.*3sys*15set_permissions* .text.*3sys*8metadata*
.text.*40_EE9drop_slowCshdPfw19R55B_6aurora* .text.*4Bell*4ring* .text.*4Bell*6listen* .text.*4Bell*9drop_slow*
.text.*4File*9write_all*6aurora* .text.*4News*6Future* .text.*4Recv*10TaskReport* .text.*4Recv*6Future*6aurora*
.text.*4Room* .text.*4Slot*13DriverCommand* .text.*4Slot*7TaskLog* .text.*4Slot*8NotReady* .text.*4Task*6TaskId*
.text.*4Task*7message*8Response* .text.*4Task*9HostError* .text.*4Task*9LinkError* .text.*4Wire*5close*
.text.*4Wire*9write_all* .text.*4__var* .text.*4argv*5parse* .text.*4avx2*18match_uri_vectored*
.text.*4avx2*27match_header_value_vectored* .text.*4base*5Mutex*6Option* .text.*4bstr*7Display* .text.*4head*7collect*
.text.*4keys*4load* .text.*4link*6listen*5speak* .text.*4link*7Waiting* .text.*4link*8TaskHost* .text.*4pack*3run*
.text.*4path*3fmt*7Display* .text.*4read*5inner* .text.*4ring*16CipherChaChaPoly*3set*
.text.*4ring*16CipherChaChaPoly*4name* .text.*4ring*16CipherChaChaPoly*7decrypt*
.text.*4ring*16CipherChaChaPoly*7encrypt* .text.*4room* .text.*4slab* .text.*4snow*5build* .text.*4unix*12canonicalize*
.text.*4unix*8absolute* .text.*4uuid* .text.*4wake*12BlockOnWaker* .text.*4wire*9LinkError*7Display* .text.*5Asker*
.text.*5Async*4File*6aurora* .text.*5CACHE* .text.*5Drain*7Default* .text.*5Error*16rustls_pki_types*
.text.*5Error*4smol* .text.*5Event*6listen* .text.*5Facts* .text.*5Fiber*6detach* .text.*5Mutex*5Fiber*
.text.*5Mutex*6Ledger* .text.*5Mutex*9once_cell* .text.*5Ready* .text.*5Ready*6Future* .text.*5Ready*9async_net*
.text.*5SigId* .text.*5Split*15spec_advance_by* .text.*5Split*6Target* .text.*5Split*7options* .text.*5Timer*6Future*
.text.*5Waker*14async_executor* .text.*5Waker*8grow_one* .text.*5__join* .text.*5__open* .text.*5calls*4link*3run*
.text.*5calls*5serve* .text.*5calls*6Answer* .text.*5calls*8Shutdown* .text.*5clean* .text.*5cpuid*
.text.*5eager*10SpawnHooks* .text.*5fetch*5Cache* .text.*5flags*10attributes* .text.*5flags*3int* .text.*5flags*3tls*
.text.*5flags*4open* .text.*5flags*4text* .text.*5flags*5count* .text.*5flags*8observer* .text.*5flags*8required*
.text.*5float*7Display* .text.*5frame*6encode* .text.*5futex*4Once* .text.*5http1*4next* .text.*5impls*12deserializer*
.text.*5impls*8AllocVec* .text.*5named*10drop_waker* .text.*5named*11wake_by_ref* .text.*5named*4wake*
.text.*5named*7destroy* .text.*5named*9LinkError* .text.*5noise*10read_exact* .text.*5noise*4open* .text.*5noise*4seal*
.text.*5noise*5begin* .text.*5noise*6finish* .text.*5pow2k* .text.*5proto*5Hello* .text.*5react*
.text.*5route*8dispatch* .text.*5spawn*5agent* .text.*5spawn*5named* .text.*5spawn*9sandboxes* .text.*5stamp*7version*
.text.*5stats*12insert_entry* .text.*5steal*4smol* .text.*5units*5split* .text.*6Access*4open* .text.*6Access*7destroy*
.text.*6Access*9drop_slow* .text.*6Logger*3Log*3log* .text.*6Logger*7enabled* .text.*6Notify*4smol* .text.*6PARKER*
.text.*6Parker*6aurora* .text.*6Reaper*3get* .text.*6Search* .text.*6Sender*8Receiver*
.text.*6Sender*9drop_slow*6aurora* .text.*6Server*8Observer*9drop_slow* .text.*6Shared*3new* .text.*6Shared*9downgrade*
.text.*6Signal*7Display* .text.*6Signal*8try_recv* .text.*6Socket*10poll_write* .text.*6Socket*4fill*
.text.*6Socket*9poll_read* .text.*6String*16from_sorted_iter* .text.*6String*9SetValZST*10dying_next*
.text.*6Target*5parse* .text.*6TaskId*10dying_next* .text.*6Thread*3new* .text.*6Ticker*5sleep* .text.*6Values*5parse*
.text.*6access*6access* .text.*6cancel* .text.*6crc32c* .text.*6daemon*4main* .text.*6enable*
.text.*6encode*11CallMessage* .text.*6encode*5check* .text.*6encode*6append* .text.*6encode*6number*
.text.*6encode*6reason* .text.*6ensure* .text.*6follow*3run* .text.*6follow*8Shutdown* .text.*6frames*10Connection*
.text.*6frames*4dial* .text.*6getenv* .text.*6global*6vtable* .text.*6listen*8Listener* .text.*6logins*7Default*
.text.*6open_c* .text.*6pubkey* .text.*6resume* .text.*6secret* .text.*6shared*9drop_slow* .text.*6stdout*
.text.*6target*6decode* .text.*6thread*6thread*3new* .text.*6unpark* .text.*7AgentId*3fmt*7Display* .text.*7Backoff*
.text.*7Cgroups*4open* .text.*7Cgroups*8describe* .text.*7Channel*10TaskReport* .text.*7Channel*12AgentMessage*
.text.*7Contact*6remove* .text.*7Contact*9remove_kv* .text.*7Display*7console* .text.*7Flatten*8DirEntry*
.text.*7Headers*5first* .text.*7Limited*10dying_next* .text.*7Limiter*5tasks* .text.*7PathBuf*3pop*
.text.*7ReadDir*4iter* .text.*7SCRATCH* .text.*7Speaker*4feed* .text.*7Speaker*5speak* .text.*7Speaker*8TaskHost*
.text.*7__create* .text.*7__xgetbv* .text.*7args_os* .text.*7as_path* .text.*7ask_all* .text.*7bits_le*
.text.*7dec2flt*12parse_number* .text.*7dec2flt*7FromStr* .text.*7durable* .text.*7from_os* .text.*7hang_up*
.text.*7in_time*4dial* .text.*7ip_addr*8Ipv4Addr* .text.*7is_file* .text.*7logging*5flush* .text.*7memrchr*
.text.*7message*8Response*6Future* .text.*7observe*5Inner*9drop_slow* .text.*7observe*5guard*
.text.*7observe*9Listeners* .text.*7parking*4park* .text.*7pub_len* .text.*7reactor*6Source* .text.*7runtime*
.text.*7secrets* .text.*8ActionId* .text.*8AllocVec*13serialize_seq* .text.*8AllocVec*13serialize_str*
.text.*8BTreeMap*5Limit* .text.*8BTreeSet*10dying_next* .text.*8BTreeSet*6String*4from* .text.*8ExitCode*
.text.*8IntoIter*7Limited* .text.*8NotReady*5close* .text.*8NotReady*8try_recv* .text.*8Notifier*4send*
.text.*8Notifier*6status* .text.*8Notifier*8from_env* .text.*8Observer*5http1* .text.*8Observer*6attend*
.text.*8Observer*9Listeners* .text.*8Observer*9drop_slow* .text.*8OnceLock*3now* .text.*8OnceLock*6Logger*
.text.*8Readable* .text.*8Registry*7Default* .text.*8Registry*7counter* .text.*8Response*3Vec* .text.*8Response*4text*
.text.*8Runnable*4grow* .text.*8Runnable*8blocking* .text.*8Shutdown*3new* .text.*8Timespec* .text.*8Unparker*
.text.*8async_io*16parker_and_waker* .text.*8async_io*7Reactor* .text.*8blocking*8schedule* .text.*8generate*
.text.*8log_impl*6aurora* .text.*8offering* .text.*8pow22501* .text.*8quota_v1* .text.*8read_dir* .text.*8readlink*
.text.*8runnable*8Schedule* .text.*8schedule*8schedule* .text.*8sync_all* .text.*9Arguments*6aurora*
.text.*9Attribute*5clone* .text.*9Component*9PartialEq* .text.*9DirStream* .text.*9Listeners*4open* .text.*9RecvError*
.text.*9Semaphore* .text.*9StderrRaw* .text.*9StdoutRaw*9flush_buf* .text.*9TcpStream*4core*
.text.*9TcpStream*9async_net* .text.*9TlsStream*5write* .text.*9TlsStream*8Observer*8exchange* .text.*9__impl_mul*
.text.*9adopt_all* .text.*9async_net*10poll_write* .text.*9async_net*7connect* .text.*9async_net*9poll_read*
.text.*9black_box*6cookie* .text.*9call_once*7cleanup* .text.*9drop_slow*10async_lock* .text.*9from_utf8*
.text.*9functions*21available_parallelism* .text.*9grow_pool* .text.*9grow_pool*6vtable* .text.*9hierarchy*
.text.*9insert_io* .text.*9note_sent* .text.*9own_group* .text.*9parse_hex* .text.*9poll_next* .text.*9poll_task*
.text.*9raw_waker*7parking* .text.*9remove_io* .text.*9remove_kv*8async_io* .text.*9try_statx*
)
*(
.text*._RINvM*NtNtC*6aurora4http6routesNt*5Place2onNvNt*3api6thriftE*
.text*._RINvM*NtNtC*6aurora4http6routesNt*5Place2onNvNt*7inspect5mnameE*
.text*._RINvM*NtNtNtC*5alloc11collections5btree3mapINt*8BTreeMapyTyjEE6removeyEC*6aurora
.text*._RINvM*NtNtNtC*5alloc11collections5btree3mapINt*8BTreeMapyjE6removeyEC*6aurora
.text*._RINvM*NtNtNtC*5alloc11collections5btree6removeINtNt*4node6HandleINt*7NodeRefNtNt*6marker3MutyNtNtNtC*6aurora4base5clock7InstantNt*4LeafENt*2KVE14remove_leaf_kvNCNvM*NtNt*3map5entryINt*13OccupiedEntryy*E9remove_kv0NtNt*5alloc6GlobalE*
.text*._RINvM*NtNtNtC*5alloc11collections5btree6removeINtNt*4node6HandleINt*7NodeRefNtNt*6marker3MutyTyjENt*4LeafENt*2KVE14remove_leaf_kvNCNvM*NtNt*3map5entryINt*13OccupiedEntryy*E9remove_kv0NtNt*5alloc6GlobalEC*6aurora
.text*._RINvNtC*4core3ptr13drop_in_placeINtNtC*10async_task4task4TaskINtNt*6result6ResultuNtNtNtC*3std2io5error5ErrorEEEC*6aurora
.text*._RINvNtC*4core3ptr13drop_in_placeINtNtC*10async_task4task4TaskzEEC*6aurora
.text*._RINvNtC*4core3ptr13drop_in_placeINtNtNtNtC*5alloc11collections5btree3map8BTreeMapINtNt*3vec3VechEyEEC*6aurora
.text*._RINvNtC*4core3ptr13drop_in_placeNCINvNtNtNtC*6aurora3net5http16server6acceptNtNtNt*4http7startup14StartupHandlerE0E*
.text*._RINvNtC*4core3ptr13drop_in_placeNCNvNtNtNtC*6aurora9scheduler7backups6keeper7work_on0E*
.text*._RINvNtC*4core3ptr13drop_in_placeNtNtC*3std2fs4FileEC*6aurora
.text*._RINvNtC*4core3ptr13drop_in_placeNtNtC*5fjall5error5ErrorE*
.text*._RINvNtC*4core3ptr13drop_in_placeNtNtC*6aurora3api3ApiE*
.text*._RINvNtC*4core3ptr13drop_in_placeNtNtNtC*6aurora6replog5error9OpenErrorE*
.text*._RINvNtC*4core3ptr13drop_in_placeNtNtNtC*6aurora7storage2op2OpE*
.text*._RINvNtC*4core3ptr13drop_in_placeNtNtNtC*6aurora7storage6tables6TablesE*
.text*._RINvYINtNtNtC*8postcard2de12deserializer9SeqAccessNtNt*7flavors5SliceENtNtC*10serde_core2de9SeqAccess12next_elementoEC*6aurora
.text*._RNCINvNtNtC*6aurora9scheduler3run5startNtNtNt*6replog6handle9LogHandleE0*
.text*._RNCINvNtNtNtC*6aurora3net5http16server6acceptNtNtNt*4http12tide_adapter11TideAdapterE0*
.text*._RNCINvNtNtNtC*6aurora3net5http16server6acceptNtNtNt*4http7startup14StartupHandlerE0*
.text*._RNCNCINvNtNtNtC*6aurora3net5http16server6acceptNtNtNt*4http12tide_adapter11TideAdapterE00*
.text*._RNCNvM*NtNtNtC*3std4sync4mpmc5arrayINt*7ChannelINtNtC*4core6result6ResultNtNtC*5alloc6string6StringNtNtNt*2io5error5ErrorEE4recv*0C*6aurora
.text*._RNCNvM*NtNtNtC*6aurora3net5http110connectionINt*10ConnectionNtNt*6socket6SocketNtNtNt*4http12tide_adapter11TideAdapterE4halt0*
.text*._RNCNvM*NtNtNtC*6aurora3net5http110connectionINt*10ConnectionNtNt*6socket6SocketNtNtNt*4http12tide_adapter11TideAdapterE7respond0*
.text*._RNCNvNtNtC*6aurora4http11coordinator5serve0* .text*._RNCNvNtNtC*6aurora4http12tide_adapter7respond0*
.text*._RNCNvNtNtC*6aurora6replog7control5serve0* .text*._RNCNvNtNtC*6aurora9scheduler7figures11publish_sla0*
.text*._RNCNvNtNtC*6aurora9scheduler7figures13publish_slots0*
.text*._RNCNvNtNtC*6aurora9scheduler7figures13publish_usage0*
.text*._RNCNvNtNtNtC*6aurora9scheduler7backups6keeper7work_on0*
.text*._RNvM*NtC*10async_task3rawINt*7RawTaskINtC*14async_executor15AsyncCallOnDropNCINvNtC*6aurora2rt5namedzE0NCINvM*Nt*8Executor11spawn_innerz*E0EzNCNv*8schedule0uE11clone_waker*
.text*._RNvM*NtC*10async_task3rawINt*7RawTaskINtC*14async_executor15AsyncCallOnDropNCINvNtC*6aurora2rt5namedzE0NCINvM*Nt*8Executor11spawn_innerz*E0EzNCNv*8schedule0uE3run*
.text*._RNvM*NtC*10async_task3rawINt*7RawTaskINtC*14async_executor15AsyncCallOnDropNCINvNtNtC*6aurora2rt6worker9in_workeruE0NCINvM*Nt*8Executor11spawn_inneru*E0EuNCNv*8schedule0uE11clone_waker*
.text*._RNvM*NtC*10async_task3rawINt*7RawTaskINtC*14async_executor15AsyncCallOnDropNCINvNtNtC*6aurora2rt6worker9in_workeruE0NCINvM*Nt*8Executor11spawn_inneru*E0EuNCNv*8schedule0uE3run*
.text*._RNvM*NtC*10regex_lite3nfaNt*8Compiler1c
.text*._RNvM*NtC*5alloc4syncINt*3ArcNtNtNtC*6aurora7storage6tables6TablesE9drop_slow*
.text*._RNvM*NtC*5alloc4syncINt*3ArcNtNtNtNtC*6aurora6domain9placement13machine_index7MachineE9drop_slow*
.text*._RNvM*NtNtC*5alloc11collections9vec_dequeINt*8VecDequedE4growC*6aurora
.text*._RNvM*NtNtC*6aurora4base5statsNt*8Registry5sheet .text*._RNvM*NtNtNtC*4core3fmt3num3impy4__fmt
.text*._RNvM*NtNtNtC*5alloc11collections5btree3mapINt*8BTreeMapNtNt*6string6StringxE6insertC*6aurora
.text*._RNvM*NtNtNtC*5alloc11collections5btree3mapINt*8BTreeMapyTyjEE6insertC*6aurora
.text*._RNvM*NtNtNtC*6aurora3net5http110connectionINt*10ConnectionNtNt*6socket6SocketNtNtNt*4http12tide_adapter11TideAdapterE9take_head*
.text*._RNvMNtNtC*6aurora5paxos8acceptorNt*8Acceptor3put .text*._RNvNtNtC*6aurora6replog4open9open_disk
.text*._RNvX*NtC*10async_task4taskINt*4TaskINtNtC*4core6result6ResultuNtNtNtC*3std2io5error5ErrorEENtNtNt*6future6future6Future4pollC*6aurora
.text*._RNvX*NtC*3std2fsNt*4FileNtNt*2io4Read4read .text*._RNvX*NtC*3std2fsNt*4FileNtNt*2io4Read8read_buf
.text*._RNvX*NtC*3std2fsNt*4FileNtNt*2io4Seek4seek .text*._RNvX*NtC*3std2fsNt*4FileNtNt*2io5Write5write
.text*._RNvX*NtC*5alloc6stringNt*6StringNtNtC*4core3fmt5Write10write_char
.text*._RNvX*NtC*5alloc6stringNt*6StringNtNtC*4core3fmt5Write9write_str
.text*._RNvX*NtNtC*4core3fmt3numjNt*8LowerHex3fmt .text*._RNvX*NtNtC*4core3fmt3numoNt*8LowerHex3fmt
.text*._RNvXNtNtC*4core3fmt3numoNt*7Display3fmt .text*.ceil .text*.trunc .text.*10AgentViews*
.text.*10AtomicBool*7Default* .text.*10CachedZone* .text.*10ClassRange*8grow_one* .text.*10EvidenceV1*
.text.*10FjallStore*4scan* .text.*10FjallStore*5usage* .text.*10FjallStore*5value* .text.*10FjallStore*6absorb*
.text.*10FjallStore*6commit* .text.*10IndexBlock*11drop_joined* .text.*10IsNotEmpty* .text.*10JoinHandle*4drop*
.text.*10LinkedSlab*4link* .text.*10LogOptions* .text.*10Middleware*3App* .text.*10MvccStream*4next*
.text.*10OfferOrder* .text.*10PoisonDart* .text.*10Preemption* .text.*10SyncSender*3Job* .text.*10SyncSender*4Send*
.text.*10SyncSignal*4wait* .text.*10TaskChange*5close* .text.*10TaskChange*9drop_slow* .text.*10WorkerPool*
.text.*10WorkerPool*6vtable* .text.*10__fmt_inner* .text.*10accept_all* .text.*10agents_key*7compare*
.text.*10agents_key*8Shutdown* .text.*10api_config* .text.*10apply_step* .text.*10buf_reader* .text.*10bump_space*
.text.*10close_gaps* .text.*10configured* .text.*10data_block*4next* .text.*10data_block*4seek* .text.*10get_key_at*
.text.*10get_reader* .text.*10get_writer* .text.*10http_state* .text.*10http_types*7Request*
.text.*10http_types*8Response* .text.*10into_bytes* .text.*10load_block* .text.*10map_insert* .text.*10mesos_plan*
.text.*10note_seats* .text.*10parse_full* .text.*10parse_path* .text.*10point_read* .text.*10read_exact*8lsm_tree*
.text.*10repetition* .text.*10resolve_id* .text.*10retry_soon* .text.*10serve_http* .text.*10store_host*
.text.*10unregister* .text.*10write_iter* .text.*11AtomicUsize* .text.*11CallMessage*6decode*
.text.*11DriverEvent*8try_recv* .text.*11DriverEvent*8try_send* .text.*11FilterBlock* .text.*11LocalHandle*8lsm_tree*
.text.*11LoopMetrics* .text.*11PendingSlot* .text.*11RawVecInner*10deallocate* .text.*11Sip13Rounds*
.text.*11StepContext* .text.*11TcpListener* .text.*11TideAdapter*5http1* .text.*11TideAdapter*6attend*
.text.*11TideAdapter*9Listeners* .text.*11TideAdapter*9drop_slow* .text.*11WorkerState*
.text.*11Xxh3Default*20digest_mid_sized_128* .text.*11Xxh3Default*6digest* .text.*11Xxh3Default*9digest128*
.text.*11backup_plan* .text.*11compare_key* .text.*11consumption*13publish_usage* .text.*11current_dir*
.text.*11ended_after* .text.*11finish_grow*5gimli* .text.*11finish_grow*6ruzstd* .text.*11finish_grow*9jiff_core*
.text.*11from_reader*9BufReader* .text.*11get_for_key* .text.*11header_name*4from* .text.*11index_block*4next*
.text.*11iter_tables*6max_by* .text.*11linked_slab*8grow_one* .text.*11make_hasher*5fjall* .text.*11materialize*
.text.*11parse_inner* .text.*11poll_passed* .text.*11posix_class* .text.*11publish_log* .text.*11publish_sla*3run*
.text.*11put_machine* .text.*11read_wanted* .text.*11remove_file* .text.*11renew_hello* .text.*11replica_key*
.text.*11rustc_entry*11rustc_entry*5fjall* .text.*11serve_agent* .text.*11sleep_until* .text.*11start_after*
.text.*11start_after*6vtable* .text.*11tasks_after* .text.*11try_advance* .text.*11try_process*5Bytes*
.text.*11try_to_lead* .text.*11varint_u128* .text.*12AgentMessage*12AgentMessage* .text.*12AgentMessage*6decode*
.text.*12BlobFileList*9drop_slow* .text.*12DeallocGuard* .text.*12DecodeConfig* .text.*12EvidenceFile*4open*
.text.*12EvidenceFile*6newest* .text.*12GenericLevel* .text.*12GlobalLogger*8lsm_tree*
.text.*12HeaderValues*11make_hasher* .text.*12MetaKeyspace*5clone* .text.*12PeerListener* .text.*12PendingGroup*
.text.*12RequestTimer*7Default* .text.*12SuperVersion*6cloned* .text.*12VersionInner* .text.*12answer_reads*
.text.*12append_entry* .text.*12binary_index*6reader* .text.*12check_quorum* .text.*12drop_learned*
.text.*12is_unsettled* .text.*12l0_run_count* .text.*12local_socket* .text.*12loop_options*
.text.*12next_element*15ConfigurationV1* .text.*12parse_footer* .text.*12persist_then* .text.*12publish_view*
.text.*12pull_pending* .text.*12push_pending* .text.*12resume_tasks* .text.*12search_bound*
.text.*12tide_adapter*9Listeners* .text.*12to_lowercase* .text.*12with_options* .text.*12write_all_at*
.text.*13BackupOptions* .text.*13Configuration*9drop_slow* .text.*13CreateOptions* .text.*13DatabaseInner*
.text.*13EngineOptions*5clone* .text.*13EngineOptions*7Default* .text.*13ExecutorFlags*5parse* .text.*13ExecutorSetup*
.text.*13GenericOrdMap*9Resources* .text.*13InternalValue*15from_components* .text.*13InternalValue*8grow_one*
.text.*13KeyspaceInner* .text.*13LocalTimeType* .text.*13PinningPolicy* .text.*13ReadBatchItem* .text.*13SchedulerPlan*
.text.*13SnapshotNonce* .text.*13SplitInternal*3url* .text.*13SuperVersions*3new* .text.*13SuperVersions*9drop_slow*
.text.*13WorkerMessage*10SyncSignal* .text.*13WorkerMessage*4drop* .text.*13WorkerMessage*4lock*
.text.*13WorkerMessage*8try_send* .text.*13___private_api*3log* .text.*13absolute_path* .text.*13accept_agents*
.text.*13accepted_from* .text.*13advertisement* .text.*13async_channel*10SlaRequest*
.text.*13async_channel*10TaskChange* .text.*13async_channel*16SchedulerMessage* .text.*13async_channel*6Ballot*
.text.*13async_channel*6writer* .text.*13async_channel*7Refused* .text.*13async_channel*8Incoming*
.text.*13choose_driver* .text.*13clone_subtree*13ContainerType* .text.*13clone_subtree*4Seat*
.text.*13clone_subtree*6Metric* .text.*13clone_subtree*7AgentId*9SetValZST* .text.*13cut_followers*
.text.*13drop_elements* .text.*13drop_in_place*10AgentViews* .text.*13drop_in_place*10FjallStore*
.text.*13drop_in_place*10MvccStream* .text.*13drop_in_place*11coordinator*5serve* .text.*13drop_in_place*12Coordination*
.text.*13drop_in_place*12FileAccessor* .text.*13drop_in_place*12MachineIndex* .text.*13drop_in_place*12MetaKeyspace*
.text.*13drop_in_place*12RegexBuilder* .text.*13drop_in_place*12SuperVersion* .text.*13drop_in_place*12TaskConfigV1*
.text.*13drop_in_place*12futures_lite*6Cursor* .text.*13drop_in_place*12tide_adapter*7respond*
.text.*13drop_in_place*13ActiveUpdates* .text.*13drop_in_place*13EngineOptions* .text.*13drop_in_place*14EmbeddedDriver*
.text.*13drop_in_place*18BlockIndexIterImpl* .text.*13drop_in_place*18JournalBatchReader*
.text.*13drop_in_place*18method_not_allowed* .text.*13drop_in_place*3Vec*5Table* .text.*13drop_in_place*4Chan*
.text.*13drop_in_place*4Loop* .text.*13drop_in_place*4OpV1* .text.*13drop_in_place*4Peer* .text.*13drop_in_place*4Stop*
.text.*13drop_in_place*4Tree*9RangeFrom* .text.*13drop_in_place*5Ahead*
.text.*13drop_in_place*5Entry*16descriptor_table* .text.*13drop_in_place*5Known* .text.*13drop_in_place*5Peers*
.text.*13drop_in_place*5Range* .text.*13drop_in_place*5Regex* .text.*13drop_in_place*5Rules*
.text.*13drop_in_place*5Tiers* .text.*13drop_in_place*5flume*13WorkerMessage* .text.*13drop_in_place*5guard*
.text.*13drop_in_place*5shard*4Item* .text.*13drop_in_place*6ArcStr* .text.*13drop_in_place*6Behind*
.text.*13drop_in_place*6Handle* .text.*13drop_in_place*6Replay* .text.*13drop_in_place*6Result*8DirEntry*
.text.*13drop_in_place*6Runner*3run* .text.*13drop_in_place*6Runner*6finish*
.text.*13drop_in_place*6accept*11TideAdapter* .text.*13drop_in_place*6append* .text.*13drop_in_place*6daemon*6finish*
.text.*13drop_in_place*6status*14ScheduleStatus* .text.*13drop_in_place*6timers* .text.*13drop_in_place*6unistd*
.text.*13drop_in_place*7AnyTree* .text.*13drop_in_place*7Failing* .text.*13drop_in_place*7Headers*
.text.*13drop_in_place*7Members* .text.*13drop_in_place*7PathBuf*5fjall* .text.*13drop_in_place*7PathBuf*8lsm_tree*
.text.*13drop_in_place*7Request*3App* .text.*13drop_in_place*7Waiting* .text.*13drop_in_place*7control*5serve*
.text.*13drop_in_place*7journal*6Writer* .text.*13drop_in_place*7leveled* .text.*13drop_in_place*7message*7Request*
.text.*13drop_in_place*7pending*7Pending* .text.*13drop_in_place*7replica*7Replica* .text.*13drop_in_place*8Affinity*
.text.*13drop_in_place*8BTreeMap*6Sender* .text.*13drop_in_place*8BTreeMap*6TaskId*7AgentId*
.text.*13drop_in_place*8BTreeMap*7Instant* .text.*13drop_in_place*8BlobFile* .text.*13drop_in_place*8Position*6Ballot*
.text.*13drop_in_place*8embedded*4Link* .text.*13drop_in_place*8open_log* .text.*13drop_in_place*8to_pages*
.text.*13drop_in_place*9AgentView* .text.*13drop_in_place*9BufReader*8lsm_tree*
.text.*13drop_in_place*9BufWriter*5fjall* .text.*13drop_in_place*9CronQueue* .text.*13drop_in_place*9ReplicaId*
.text.*13drop_in_place*9SetValZST* .text.*13drop_in_place*9UpdateKey*7Instant* .text.*13drop_in_place*9in_worker*
.text.*13expect_leader* .text.*13from_recovery* .text.*13handle_driver* .text.*13leader_health* .text.*13missing_tasks*
.text.*13publish_slots*6vtable* .text.*13publish_usage*6vtable* .text.*13serialize_seq* .text.*13serve_opening*
.text.*13wait_for_news* .text.*13wait_for_room* .text.*14AnnouncerFlags* .text.*14BlockIndexImpl*
.text.*14EmbeddedDriver*10stand_down* .text.*14EmbeddedDriver*4lead* .text.*14EmbeddedDriver*5start*
.text.*14EmbeddedDriver*6recall* .text.*14HandshakeError*8Incoming* .text.*14JournalManager*3new*
.text.*14JournalManager*4drop* .text.*14RecoveredTable*4drop* .text.*14RecoveredTable*8grow_one*
.text.*14StartupHandler*9Listeners* .text.*14TransitionInfo* .text.*14apply_observed*
.text.*14async_executor*11start_after* .text.*14async_executor*5State* .text.*14async_executor*6Runner*
.text.*14async_executor*6Ticker* .text.*14async_executor*6active* .text.*14async_executor*9drop_slow*
.text.*14disconnect_all* .text.*14driver_options* .text.*14engine_options* .text.*14executor_setup*
.text.*14get_zone_index* .text.*14grow_amortized*5gimli* .text.*14grow_amortized*9jiff_core* .text.*14handle_learned*
.text.*14insert_no_grow*5fjall* .text.*14latest_version* .text.*14learn_accepted* .text.*14possibly_round*
.text.*14prepare_resize* .text.*14publish_tables* .text.*14read_confirmed* .text.*14say_configured*
.text.*14stop_on_signal* .text.*14takes_commands* .text.*15BlockSizePolicy* .text.*15CompactionState*
.text.*15CompressionType*11encode_into* .text.*15ConcurrentQueue* .text.*15DescriptorTable* .text.*15EnvironmentRule*
.text.*15HashRatioPolicy* .text.*15SealedMemtables* .text.*15SnapshotTracker* .text.*15SupervisorInner*
.text.*15active_memtable* .text.*15ask_for_welcome* .text.*15claim_and_spawn* .text.*15current_version*
.text.*15hash_bytes_long* .text.*15placing_options* .text.*15read_u16_varint* .text.*15search_position*
.text.*15send_heartbeats* .text.*15spawn_unchecked*5spawn*6vtable* .text.*15stream_position* .text.*15try_allocate_in*
.text.*16FragmentationMap*11decode_from* .text.*16FragmentationMap*9drop_slow* .text.*16RwLockWriteGuard*4drop*
.text.*16SchedulerMessage*6encode* .text.*16SchedulerMessage*8try_recv* .text.*16TimeZoneDatabase*3get*
.text.*16builder_unzeroed* .text.*16check_size_limit* .text.*16check_superseded*
.text.*16drop_inner_table*18FragmentationEntry* .text.*16drop_inner_table*5fjall* .text.*16drop_inner_table*7NonZero*
.text.*16drop_inner_table*8Checksum* .text.*16format_exact_opt* .text.*16index_attributes* .text.*16insert_for_table*
.text.*16instance_counter* .text.*16new_uninit_slice* .text.*16parse_indicators* .text.*16parse_ipv4number*
.text.*16parse_path_start* .text.*16route_recognizer*3nfa* .text.*16spec_extend_into* .text.*16to_header_values*
.text.*16watching_options* .text.*16with_compression* .text.*17ChecksummedReader* .text.*17FilterPolicyEntry*
.text.*17SchedulerEnvelope* .text.*17SharedPointerKind*4Leaf*7Machine* .text.*17encode_config_key*
.text.*17extend_from_slice*8lsm_tree* .text.*17find_insert_index* .text.*17get_highest_seqno*
.text.*17get_kv_for_config* .text.*17join_generic_copy*6aurora* .text.*17keep_framework_id*
.text.*17new_uninitialized*5inner* .text.*17new_uninitialized*8lsm_tree* .text.*17parse_transitions*
.text.*17recover_keyspaces* .text.*17scheduler_options* .text.*18BlockIndexIterImpl*4next*
.text.*18BuildHasherDefault*10extensions* .text.*18JournalBatchReader*3new* .text.*18JournalBatchReader*4next*
.text.*18MaintenanceRequest*12peek_initial* .text.*18MaintenanceRequest*13seek_to_first*
.text.*18MaintenanceRequest*4next* .text.*18Xxh3DefaultBuilder*8hash_one* .text.*18after_double_slash*
.text.*18crossbeam_skiplist*5Entry* .text.*18default_read_exact*4File*8lsm_tree* .text.*18default_read_exact*4Take*
.text.*18get_internal_entry* .text.*18parse_abbreviation* .text.*18parse_current_item* .text.*18parse_posix_offset*
.text.*18recover_blob_files* .text.*18turn_until_the_end* .text.*18with_size_unzeroed* .text.*18xxh3_128_long_impl*
.text.*19DataBlockParsedItem*4next* .text.*19DoubleEndedPeekable* .text.*19OwnedIndexBlockIter*10IndexBlock*
.text.*19OwnedIndexBlockIter*4next* .text.*19ToSocketAddrsFuture* .text.*19TrySendTimeoutError*
.text.*19___rust_alloc_zeroed* .text.*19add_with_type_index* .text.*19bump_and_bump_space* .text.*19write_to_members_of*
.text.*20KeyExchangeAlgorithm*8grow_one* .text.*20LockedFileGuardInner* .text.*20SnapshotTrackerInner*
.text.*20apply_to_base_config* .text.*20check_without_master* .text.*20eq_ignore_ascii_case*
.text.*20generate_global_seed* .text.*20hand_over_at_the_end* .text.*20xxh3_stateful_update*
.text.*21RestartIntervalPolicy* .text.*21SequenceNumberCounter* .text.*21available_parallelism*
.text.*21create_internal_range* .text.*21do_reserve_and_handle*9addr2line* .text.*21parse_posix_time_zone*
.text.*21sealed_memtable_count* .text.*21serialize_marker_item* .text.*21xxh3_128_long_default*
.text.*22fallible_with_capacity* .text.*22ignore_tombstone_value* .text.*23get_binary_index_reader*
.text.*23hash_long_internal_loop* .text.*23with_query_and_fragment* .text.*24cleanup_orphaned_version*
.text.*24get_version_for_snapshot* .text.*24is_http_token_code_point* .text.*24parse_query_and_fragment*
.text.*24recover_sealed_memtables* .text.*25insertion_sort_shift_left*5sheet* .text.*26get_highest_memtable_seqno*
.text.*27copy_content_type_from_body* .text.*27get_highest_persisted_seqno*
.text.*28___rust_begin_short_backtrace*10WorkerPool* .text.*28___rust_begin_short_backtrace*11start_after*
.text.*28___rust_begin_short_backtrace*5spawn* .text.*28parse_time_zone_designations*
.text.*29data_block_compression_policy* .text.*29float_to_decimal_common_exact* .text.*29xxh3_stateful_consume_stripes*
.text.*30index_block_compression_policy* .text.*31get_internal_entry_from_version*
.text.*33collect_code_point_sequence_slice* .text.*37maybe_truncate_file_to_last_valid_pos* .text.*3App*9drop_slow*
.text.*3Arc*9PartialEq* .text.*3Arc*9SetValZST*6insert* .text.*3Cow*10http_types* .text.*3Cow*13PercentDecode*
.text.*3Cow*4fast* .text.*3Cow*5clone* .text.*3Hir* .text.*3Job*12recv_timeout* .text.*3Job*8try_recv*
.text.*3Map*8grow_one* .text.*3NFA* .text.*3Run*3cut* .text.*3Run*4grow* .text.*3Run*4part* .text.*3Run*8grow_one*
.text.*3Toc* .text.*3Url*4path* .text.*3Vec*12deserializer* .text.*3Vec*5Table*4drop* .text.*3Vec*6Option*6insert*
.text.*3Vec*6String*8grow_one* .text.*3Vec*8BlobFile*4drop* .text.*3Vec*9drop_slow*6aurora*
.text.*3fmt*6String*7Display*6aurora* .text.*3get*4view* .text.*3get*5probe* .text.*3get*7methods*
.text.*3get*8machines* .text.*3get*8to_pages* .text.*3hir*12parse_escape* .text.*3hir*4bump*
.text.*3imp*18initialize_or_wait* .text.*3rng*8duration* .text.*3run*6Runner*3run* .text.*3run*9Transport*
.text.*3sfa*6reader* .text.*3sys*6exists* .text.*3toc*17ChecksummedReader* .text.*3url*4next* .text.*40_EE6as_ptrB2m_*
.text.*4Ages*6follow* .text.*4Chan*4lock* .text.*4Disk*4open* .text.*4Disk*5write* .text.*4Done*
.text.*4File*9drop_slow* .text.*4Hook*13push_back_mut* .text.*4Hook*4grow* .text.*4Hook*8grow_one* .text.*4Host*
.text.*4Leaf*7Machine*6insert* .text.*4Live*5close* .text.*4Live*9drop_slow* .text.*4Loop*3run* .text.*4Loop*4take*
.text.*4Loop*5write* .text.*4Meta* .text.*4Mime* .text.*4Node*8finalize* .text.*4Once*9open_disk*
.text.*4OpV1*8AllocVec* .text.*4Peer*12insert_entry* .text.*4Peer*8accepted* .text.*4Read*8lsm_tree* .text.*4Recv*
.text.*4Role* .text.*4Seat*17equal_same_length* .text.*4Seat*27bulk_build_from_sorted_iter* .text.*4Seat*6listen*
.text.*4Seat*9PartialEq* .text.*4Slot*7Message* .text.*4Slot*8Question* .text.*4Step*5apply*
.text.*4Take*9BufReader*4Read* .text.*4Task*3Any* .text.*4Task*8BTreeMap* .text.*4Task*8RunError*
.text.*4Task*9Timestamp* .text.*4Term*6Sender* .text.*4Tier* .text.*4Tree*4next* .text.*4Tree*4open*
.text.*4Tree*7recover* .text.*4View*9drop_slow* .text.*4Void* .text.*4Xxh3*16digest_mid_sized* .text.*4Xxh3*6digest*
.text.*4Zone*5named* .text.*4beat* .text.*4both* .text.*4emit* .text.*4fast*3get* .text.*4file*10read_exact*
.text.*4fire* .text.*4give* .text.*4hash*4fast* .text.*4join*8lsm_tree* .text.*4lead*5write* .text.*4lead*6stream*
.text.*4left* .text.*4link*4send* .text.*4link*5greet* .text.*4link*5serve* .text.*4link*7receive*
.text.*4link*8converse* .text.*4link*8register* .text.*4mpsc*3Job* .text.*4open*4open* .text.*4open*7PathBuf*
.text.*4seek*4seek* .text.*4slot* .text.*4trim*5items* .text.*4vars*7collect* .text.*4view*11agent_views*
.text.*4view*4view* .text.*5Ahead*10settle_all* .text.*5Ahead*4scan* .text.*5Ahead*5usage* .text.*5Ahead*5value*
.text.*5Ahead*6commit* .text.*5Ahead*7advance* .text.*5Batch* .text.*5Bytes*5Break* .text.*5Cache*13BlockWeighter*
.text.*5Cache*3get* .text.*5Cache*4drop* .text.*5Cache*6insert* .text.*5Class*12canonicalize*
.text.*5Error*11spawn_inner* .text.*5Inner*6System* .text.*5Level*4drop* .text.*5Local*8finalize* .text.*5Mutex*6Shared*
.text.*5Mutex*9questions* .text.*5Peers*3new* .text.*5Pulse* .text.*5Range*4iter*4next* .text.*5Range*4next*
.text.*5Reach* .text.*5Ready* .text.*5Regex*3new* .text.*5Slots* .text.*5Stats* .text.*5Table*3new*
.text.*5Table*7recover* .text.*5Table*9drop_slow* .text.*5Tiers*5clone* .text.*5Tiers*7Default* .text.*5Timer*4drop*
.text.*5Waker*20merge_tracking_child* .text.*5Waker*6remove* .text.*5Waker*8async_io* .text.*5ahead*7Waiting*
.text.*5alloc*3fmt*6format* .text.*5alloc*8Checksum*7recover* .text.*5array*10start_recv* .text.*5array*3Job*
.text.*5audit*4grow* .text.*5cache*5Cache* .text.*5clone*5fjall* .text.*5elect*7members* .text.*5elect*7prepare*
.text.*5entry*9drop_slow* .text.*5fjall*10Supervisor* .text.*5fjall*3Any* .text.*5flags*4time* .text.*5flags*5count*
.text.*5flags*5split* .text.*5flags*6mounts* .text.*5flags*8ensemble* .text.*5flume*7bounded* .text.*5gauge*
.text.*5impls*6Behind* .text.*5inner*5Inner* .text.*5named*5Peers* .text.*5nodes*7CronJob*4next* .text.*5patch*
.text.*5plain*6String* .text.*5posix*5parse* .text.*5proto*9Attribute* .text.*5proto*9PortRange*
.text.*5proto*9Resources* .text.*5pulse* .text.*5raise* .text.*5reads*3ask* .text.*5serve*8Shutdown*
.text.*5spawn*14stop_on_signal* .text.*5spawn*9in_worker* .text.*5speak* .text.*5stamp*13feature_level*
.text.*5stats*4text* .text.*5stats*5Entry* .text.*5stats*6insert* .text.*5stats*8snapshot* .text.*5steal* .text.*5stuck*
.text.*5timed* .text.*5touch* .text.*5until* .text.*5waker*6aurora* .text.*5write*9LogHandle* .text.*6Ballot*7Display*
.text.*6Behind*13serialize_str* .text.*6Behind*15serialize_bytes* .text.*6Config*4open* .text.*6Config*5fjall*
.text.*6Config*7Default* .text.*6Cursor*4init* .text.*6Cursor*9poll_read* .text.*6Engine*3new* .text.*6Engine*4seal*
.text.*6Engine*8deadline* .text.*6Flight* .text.*6Global*8lsm_tree* .text.*6HANDLE*8lsm_tree* .text.*6Handle*6Source*
.text.*6Header*11decode_from* .text.*6Inputs* .text.*6JobKey*12peek_initial* .text.*6JobKey*13seek_to_first*
.text.*6JobKey*9SetValZST*10dying_next* .text.*6JobKey*9UpdateKey*4next* .text.*6Option*10dying_next*
.text.*6Option*4live* .text.*6Option*5Index* .text.*6Option*7Webhook* .text.*6Option*8listener* .text.*6Packet*5fjall*
.text.*6Packet*6aurora* .text.*6Packet*9indicatif* .text.*6PikeVM*9drop_slow* .text.*6Router* .text.*6Routes*9drop_slow*
.text.*6Runner*3new* .text.*6Runner*5serve* .text.*6RwLock*14JournalManager* .text.*6RwLock*7StrView*
.text.*6Server*7Request* .text.*6Server*9drop_slow* .text.*6Shared*13WorkerMessage*9drop_slow* .text.*6Shared*5flush*
.text.*6Source*4view* .text.*6String*11spec_extend* .text.*6String*12insert_entry* .text.*6String*14extend_trusted*
.text.*6Tables*4host* .text.*6Tables*5clone* .text.*6Ticket* .text.*6Timers* .text.*6Update*8grow_one*
.text.*6Worker*5start* .text.*6_EE8gro* .text.*6__entry* .text.*6access*5enter* .text.*6attest*
.text.*6change*8describe* .text.*6cursor*12VarintReader*8lsm_tree* .text.*6cursor*15read_u32_varint*8lsm_tree*
.text.*6cursor*15read_u64_varint*8lsm_tree* .text.*6daemon*5serve* .text.*6daemon*5watch* .text.*6daemon*6follow*
.text.*6daemon*7publish* .text.*6effect* .text.*6enable* .text.*6engine*6Effect* .text.*6expire* .text.*6finish*3run*
.text.*6finish*6vtable* .text.*6frames*8Incoming* .text.*6global* .text.*6handle*4read* .text.*6hash64* .text.*6inputs*
.text.*6is_dir* .text.*6layout*7inspect* .text.*6new_of* .text.*6notify*8Notifier* .text.*6others* .text.*6outbox*
.text.*6parser*8TimeZone* .text.*6passwd* .text.*6routes*6routes* .text.*6status*14ScheduleStatus*3fmt*7Display*
.text.*6stored*15ConfigurationV1*12deserializer* .text.*6stored*15ConfigurationV1*13Configuration* .text.*6stored*4hash*
.text.*6stored*5paxos* .text.*6stored*6Behind* .text.*6timers*9remove_kv* .text.*6writer*4join* .text.*6writer*4tell*
.text.*7AgentId*3new* .text.*7AgentId*4fast* .text.*7AgentId*7Display* .text.*7AgentId*9SetValZST*6insert*
.text.*7AnyTree*6insert* .text.*7CONTEXT*6aurora* .text.*7Channel*11CallMessage* .text.*7Channel*11DriverEvent*
.text.*7Channel*4Work* .text.*7Channel*6Signal* .text.*7Channel*8LogEvent* .text.*7Channel*8ReadDone* .text.*7Closing*
.text.*7Command*6Future* .text.*7Command*8try_recv* .text.*7Control*9drop_slow* .text.*7CronJob*12peek_initial*
.text.*7CronJob*13seek_to_first* .text.*7CronJob*6Cloned* .text.*7Display*10serde_core* .text.*7Drained*
.text.*7EntryIo*8grow_one* .text.*7Factory* .text.*7Growing* .text.*7HashMap*12HeaderValues*
.text.*7Headers*11header_name* .text.*7HirKind* .text.*7Instant*7elapsed* .text.*7Journal*4path*
.text.*7Journal*7persist* .text.*7Journal*9drop_slow* .text.*7Latency* .text.*7Machine*16insert_key_value*
.text.*7Machine*4core* .text.*7Machine*8make_mut* .text.*7Members*5hello* .text.*7Message*4grow*
.text.*7Message*8try_recv* .text.*7Network*4dial* .text.*7Network*5close* .text.*7Network*5known*
.text.*7Network*6listen* .text.*7Opening* .text.*7PathBuf*4drop* .text.*7PathBuf*9drop_slow*8lsm_tree*
.text.*7Pending*6remove* .text.*7Pending*9remove_kv* .text.*7RawFile* .text.*7Replica*6settle* .text.*7Replica*7persist*
.text.*7Request*9drop_slow* .text.*7Sliding*4show* .text.*7Sliding*6Handle* .text.*7StrView*10equivalent*
.text.*7StrView*11Xxh3Default* .text.*7StrView*11make_hasher* .text.*7StrView*3get* .text.*7StrView*4from*
.text.*7StrView*6insert* .text.*7Stretch* .text.*7Waiting*4tell* .text.*7builder*4name* .text.*7bump_if*
.text.*7context*3new* .text.*7context*5Inner* .text.*7control*5close* .text.*7counted* .text.*7destroy*4Cell*6aurora*
.text.*7hash128* .text.*7headers*7Headers* .text.*7in_time* .text.*7journal*11encode_into* .text.*7journal*5Entry*
.text.*7journal*7persist* .text.*7leading*4lead* .text.*7leveled*5fjall* .text.*7leveled*7Default*
.text.*7manager*4Item* .text.*7members*7Pending* .text.*7of_text* .text.*7process*5field* .text.*7publish*7publish*
.text.*7receive*8dispatch* .text.*7recurse* .text.*7reports*7machine* .text.*7run_key* .text.*7set_len* .text.*7sliding*
.text.*7upgrade*10Connection* .text.*7upgrade*5close* .text.*7warning* .text.*8BTreeMap*4Link* .text.*8BTreeMap*5Batch*
.text.*8BTreeMap*5Fiber* .text.*8BTreeMap*6Future* .text.*8BTreeMap*6String*9Timestamp* .text.*8BTreeMap*8embedded*
.text.*8BTreeMap*9drop_slow* .text.*8BTreeSet*5OsStr* .text.*8BufGuard*4drop* .text.*8ByteView*3Ord*
.text.*8ByteView*3new* .text.*8ByteView*4drop* .text.*8ByteView*4from* .text.*8ByteView*5Range*
.text.*8ByteView*9RangeFrom* .text.*8Checksum*13FxBuildHasher* .text.*8Checksum*13with_capacity* .text.*8Commands*
.text.*8Compiler*3add* .text.*8Counters* .text.*8Database* .text.*8DateTime*8grow_one* .text.*8DirEntry*8lsm_tree*
.text.*8DirEntry*9file_name* .text.*8Evidence* .text.*8Incoming*9handshake* .text.*8Interner* .text.*8KeyCheck*
.text.*8Keyspace*11make_hasher* .text.*8LazyLock*9AgentView* .text.*8LazyLock*9drop_slow* .text.*8LogEvent*4grow*
.text.*8LogEvent*8grow_one* .text.*8LogEvent*8try_recv* .text.*8LogEvent*8try_send* .text.*8LowerHex*16rustls_pki_types*
.text.*8Memtable*3get* .text.*8Memtable*8grow_one* .text.*8Memtable*9drop_slow* .text.*8NotReady*8grow_one*
.text.*8Peekable* .text.*8Position*3fmt*7Display* .text.*8Protocol*11QueueSender* .text.*8Question*5close*
.text.*8Receiver*13WorkerMessage* .text.*8RecordV1* .text.*8Registry*7sliding* .text.*8Registry*8end_term*
.text.*8SlaReply* .text.*8TocEntry*11inspect_err* .text.*8TocEntry*4drop* .text.*8Trailers* .text.*8VecDeque*4Hook*
.text.*8VecDeque*5flush* .text.*8VecDeque*8LogEvent* .text.*8acceptor*5write* .text.*8be_found* .text.*8campaign*
.text.*8cpu_time* .text.*8embedded*6Shared* .text.*8embedded*7receive* .text.*8embedded*8Registry* .text.*8fail_all*
.text.*8from_kvs* .text.*8from_uid* .text.*8grow_one*5fjall* .text.*8grow_one*6ruzstd* .text.*8hash_one*11header_name*
.text.*8hash_one*6Method* .text.*8hash_one*8Keyspace* .text.*8hir_char* .text.*8internal*7collect* .text.*8is_alone*
.text.*8is_probe* .text.*8listener*4Slot* .text.*8listener*8dispatch* .text.*8lsm_tree*6Config* .text.*8obstacle*
.text.*8open_log*3run* .text.*8open_log*6vtable* .text.*8read_tli* .text.*8read_u64* .text.*8registry*4Link*
.text.*8set_hook* .text.*8try_lock* .text.*8try_open* .text.*8volatile* .text.*8warnings* .text.*9AgentLoad*3get*
.text.*9AgentsKey* .text.*9AtomicU64* .text.*9BufWriter*13with_capacity* .text.*9BufWriter*4drop* .text.*9Candidate*
.text.*9Collector* .text.*9Collector*8register* .text.*9DiskError* .text.*9Followers* .text.*9HttpState*
.text.*9JoinInner* .text.*9Lifecycle* .text.*9LogHandle*3ask* .text.*9LogHandle*5close* .text.*9LogHandle*5stats*
.text.*9LogHandle*6append* .text.*9OpenError*3fmt*7Display* .text.*9PeerEvent*8try_recv*
.text.*9ReplicaId*3fmt*7Display* .text.*9ReplicaId*9SetValZST*6insert* .text.*9Resources*10dying_next*
.text.*9Resources*12insert_entry* .text.*9Resources*12peek_initial* .text.*9Resources*13seek_to_first*
.text.*9Resources*4next* .text.*9Revocable* .text.*9SyncWaker* .text.*9SyncWaker*10disconnect*
.text.*9SyncWaker*8register* .text.*9TaskCalls*5start* .text.*9TaskCalls*8converse* .text.*9TaskCalls*8register*
.text.*9Timestamp*9next_back* .text.*9TlsStream*11TideAdapter*8exchange* .text.*9TlsStream*3new*
.text.*9TreeInner*9drop_slow* .text.*9attribute* .text.*9c_capture* .text.*9carry_out* .text.*9db_config*
.text.*9drop_slow*10regex_lite* .text.*9drop_slow*8byteview* .text.*9effective* .text.*9encode_at* .text.*9file_type*
.text.*9flush_buf*8lsm_tree* .text.*9follow_on* .text.*9from_file* .text.*9from_runs* .text.*9functions*5sleep*
.text.*9get_block* .text.*9in_worker*8RunError* .text.*9init_slow* .text.*9into_iter*16SchedulerMessage*
.text.*9into_iter*8LogEvent* .text.*9last_turn* .text.*9listeners* .text.*9log_group*5Group* .text.*9log_level*
.text.*9next_tick* .text.*9on_answer* .text.*9parse_cow* .text.*9pop_front* .text.*9put_ahead* .text.*9put_state*
.text.*9raw_waker*11clone_waker* .text.*9raw_waker*4wake* .text.*9recognize* .text.*9set_stage*
.text.*9siginfo_t*9drop_slow* .text.*9sync_data* .text.*9take_seat* .text.*9watermark* .text.*9write_end*
)
} } INSERT BEFORE .text;
