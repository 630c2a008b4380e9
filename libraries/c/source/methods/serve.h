/* The functions of the zhit_server that serves the methods. */

static inline void *zhitm_on_open_(void *context) {
    zhitm_page_ *page = zhitm_new_page_((const zhitm_context_ *)context);
    if (page) {
        zhitm_open_page_(page);
    }
    return page;
}

static inline void zhitm_on_call_(void *page, zhit_hit *hit) {
    if (page) {
        zhitm_answer_((zhitm_page_ *)page, hit);
    } else {
        zhit_fail(hit, 1, "cannot serve the Hit: the server is out of memory");
    }
}

static inline void zhitm_on_close_(void *page) {
    if (page) {
        zhitm_free_page_((zhitm_page_ *)page);
    }
}

static inline void zhitm_on_broadcast_(void *context, zhit_hit *hit) {
    size_t length;
    const char *text = zhit_read_all(hit, &length);
    if (!text) {
        return;
    }
    zhitm_page_ *page = zhitm_new_page_((const zhitm_context_ *)context);
    if (!page) {
        zhit_fail(hit, 1, "cannot answer the broadcast: the server is out of memory");
        return;
    }
    zhitm_answer_broadcast_(page, hit, text, length);
    zhitm_free_page_(page);
}

static inline int zhitm_on_setup_(void *context, void **thread_context) {
    const zhitm_context_ *shared = (const zhitm_context_ *)context;
    zhitm_context_ *thread = (zhitm_context_ *)malloc(sizeof *thread);
    if (!thread) {
        return ENOMEM;
    }
    *thread = *shared;
    int code = shared->service->user.setup ? shared->service->user.setup(shared->own, &thread->own) : 0;
    if (code == 0) {
        *thread_context = thread;
    } else {
        free(thread);
    }
    return code;
}

static inline void zhitm_on_teardown_(void *thread_context) {
    zhitm_context_ *thread = (zhitm_context_ *)thread_context;
    thread->service->user.teardown(thread->own);
    free(thread);
}

/** Validates a parameter's default value by converting it like an argument. */
static inline int zhitm_check_default_(zhitm_service_ *service, const char *row, const zhitm_parameter_ *parameter) {
    zhit_call call;
    memset(&call, 0, sizeof call);
    if (!(call.page = zhitm_new_page_(&service->context))) {
        return zhitm_refuse_row_(row, "out of memory", "");
    }
    zhitm_place_ place = {&call, parameter, NULL, ZHITM_NO_ITEM_, NULL};
    size_t index;
    int is_valid = (zhitm_add_arguments_(&call, 1, &index) && zhitm_convert_(&place, index)) ||
                   zhitm_refuse_row_(row, "the default of ", call.page->error_message);
    zhitm_free_page_(call.page);
    return is_valid;
}

static inline int zhitm_check_defaults_(zhitm_service_ *service, const zhitm_table_ *table) {
    for (size_t row = 0; row < table->count; row++) {
        const zhitm_signature_ *signature = &table->signatures[row];
        for (int i = 0; i < signature->count; i++) {
            if (signature->parameters[i].default_json &&
                !zhitm_check_default_(service, signature->plain, &signature->parameters[i])) {
                return 0;
            }
        }
    }
    return 1;
}

static inline int zhitm_is_documentable_(const zhitm_service_ *service, const char *name) {
    const zhitm_table_ *tables[] = {&service->methods, &service->broadcasts};
    size_t length = strcspn(name, "(");
    if (!name[length]) {
        return !*name || zhitm_find_type_(service->user.types, name) || zhitm_find_enum_(service->user.enums, name) ||
               zhitm_find_method_(&service->records, NULL, name);
    }
    for (size_t i = 0; i < 2; i++) {
        for (size_t row = 0; row < tables[i]->count; row++) {
            zhitm_doc_name_ own;
            if (!strstr(name, tables[i]->signatures[row].name)) { /* quicker than spelling out each name */
                continue;
            }
            zhitm_name_doc_(own, tables[i]->signatures[row].owner, tables[i]->signatures[row].name, 1);
            if (strcmp(own, name) == 0) {
                return 1;
            }
        }
    }
    return 0;
}

static inline int zhitm_check_docs_(const zhitm_service_ *service) {
    const zhit_doc *row = service->user.docs;
    while (row && row->name && zhitm_is_documentable_(service, row->name)) {
        row++;
    }
    return !row || !row->name ||
           zhitm_refuse_row_(row->name, "the table `docs` names something unknown; ",
                             "write a name such as \"add()\", \"Type.add()\" or \"Type\"");
}

/** On failure, it prints the reason and returns 0. Free the arena in either case. */
static inline int zhitm_init_service_(zhitm_service_ *service, const zhit_methods *server) {
    const zhit_methods *user = &service->user;
    memset(service, 0, sizeof *service);
    zhit_copy_fields_(&service->user, sizeof service->user, server);
    service->context.service = service;
    service->context.own = user->context;
    if (!user->methods) {
        fputs("cannot serve: the zhit_methods has no table `methods`; set it, and set `size` to sizeof(zhit_methods)\n",
              stderr);
        return 0;
    }
    service->is_checked = zhitm_is_checked_();
    service->copies_views = user->around != NULL;
    service->generator_type.name = "a generator";
    zhitm_parser_ parser = {NULL, NULL, user->types, &service->records, user->enums, &service->arena, 1};
    return zhitm_check_types_(user->types) && zhitm_check_enums_(user) && zhitm_check_errors_(user->errors) &&
           (service->bases = zhitm_parse_bases_(&parser, user->bases)) &&
           zhitm_parse_records_(&parser, &service->records, user->records) &&
           zhitm_parse_table_(&parser, &service->methods, user->methods) &&
           zhitm_parse_table_(&parser, &service->broadcasts, user->broadcasts) &&
           zhitm_check_broadcasts_(&service->broadcasts) && zhitm_check_defaults_(service, &service->records) &&
           zhitm_check_defaults_(service, &service->methods) && zhitm_check_defaults_(service, &service->broadcasts) &&
           zhitm_check_docs_(service);
}

#ifndef _WIN32
/** Returns the frame with the list of methods if the worker asks for it, and otherwise NULL. */
static inline const char *zhitm_list_frame_(zhitm_service_ *service) {
    zhit_call call;
    memset(&call, 0, sizeof call);
    if (!getenv("ZHIT_INTERFACE") || !(call.page = zhitm_new_page_(&service->context))) {
        return NULL;
    }
    zhitm_buffer_ *list = &call.page->results;
    zhitm_describe_service_(&call);
    char *frame = NULL;
    if (list->room == ZHITM_HAS_ROOM_ && list->bytes) {
        frame = (char *)zhitm_allocate_(&service->arena, ZHIT_HEAD_ + list->length);
    }
    if (frame) {
        zhit_put_head_(frame, 'I', list->length);
        memcpy(frame + ZHIT_HEAD_, list->bytes, list->length);
    }
    zhitm_free_page_(call.page);
    return frame;
}
#endif

static inline int zhitm_serve_(zhitm_service_ *service, const char *address) {
#ifndef _WIN32
    if (!zhit_preload_(address)) { /* fork first, because the handle numbers below depend on the copy's pid */
        return 1;
    }
#endif
    service->copies_views &= zhit_number_of_variable_("ZHIT_SLOTS") != 1; /* the copies of a template may differ */
    /* Each process gets its own range of handle numbers. All are below 2^53, so every language can represent them. */
    service->last_handle = ((uint64_t)zhit_process_() & 0xfffff) << 32;
    zhit_server server;
    memset(&server, 0, sizeof server);
    server.size = sizeof server;
    server.context = &service->context;
    server.open = zhitm_on_open_;
    server.call = zhitm_on_call_;
    server.close = zhitm_on_close_;
    server.broadcast = zhitm_on_broadcast_;
    if (service->user.setup || service->user.teardown) {
        server.setup = zhitm_on_setup_;
        server.teardown = service->user.teardown ? zhitm_on_teardown_ : free;
    }
    server.exit_after_lost_ms = service->user.exit_after_lost_ms;
#ifdef _WIN32
    return zhit_serve(&server, address);
#else
    return zhit_serve_listed_(&server, address, zhitm_list_frame_(service));
#endif
}

static inline int zhit_serve_methods(const zhit_methods *server, const char *address) {
    zhitm_service_ service;
    int code = zhitm_init_service_(&service, server) ? zhitm_serve_(&service, address) : 1;
    zhitm_free_arena_(&service.arena);
    return code;
}
